import { expect, test, vi } from "vitest";

import { LOG_CHANNEL } from "#event-log/postgres/connections.ts";
import { openMember } from "#event-log/postgres/member.ts";
import { silentLogger } from "#runtime/log.ts";

import { makeProcessBusy } from "../support/busy.ts";
import { useDatabase } from "../support/postgres/fixture.ts";
import { openOneProcess } from "./one-process.ts";

const suite = useDatabase();

test("an append reaches the partition's reader in the same process without a fetch", async () => {
  await using own = await openOneProcess(suite.url);
  await Promise.all([own.publish("other", { partition: 1 }), own.publish("a"), own.publish("b")]);
  await own.publish("c");
  expect(own.received).toEqual(["0 a", "1 b", "2 c"]);
});

test("a group member is offered the appends of its partitions until it leaves", async () => {
  await using own = await openOneProcess(suite.url);
  const { readers } = own.connections;
  readers.clear();
  const member = openMember(
    own.connections,
    { id: "member", clientId: "test" },
    {
      group: "group",
      topic: { name: own.topic, maxMessageBytes: 1_048_576 },
      log: silentLogger,
      stuckMs: 60_000,
      onAssigned: () => member.seek(1, 0n),
      onLost() {},
      onFetched: () => true,
    },
  );
  const consuming = member.consume(new AbortController().signal);
  await expect
    .poll(() => [...readers].map((each) => [each.reads(own.topic, 1), each.reads("other", 1)]))
    .toEqual([[true, false]]);
  await member[Symbol.asyncDispose]();
  await consuming;
  expect(readers.size).toBe(0);
});

test("an append whose commit fails does not reach a local reader, although its offsets were returned", async () => {
  await using own = await openOneProcess(suite.url);
  await suite.db.pool.query(`
    create sequence public.commits;
    create function public.fail() returns trigger language plpgsql as $$ begin perform nextval('public.commits'); raise 'no'; end $$;
    create constraint trigger fail after insert on event_log.batch initially deferred for each row execute function public.fail()`);
  const published = own.publish("a");
  await expect
    .poll(async () => (await suite.db.pool.query("select from public.commits where last_value > 1")).rowCount)
    .toBe(1);
  expect.soft(own.received).toEqual([]);
  await suite.db.pool.query("drop function public.fail cascade");
  await published;
  await own.fetch();
  expect(own.received).toEqual(["0 a"]);
});

test("an append behind another process's is fetched with it, in order", async () => {
  await using own = await openOneProcess(suite.url);
  await own.publishElsewhere("a");
  await own.publish("b");
  expect(own.received).toEqual([]);
  await own.fetch();
  await own.publish("c");
  expect(own.received).toEqual(["0 a", "1 b", "2 c"]);
});

test("a reader whose buffer is full is handed nothing, and fetches once it has room", async () => {
  await using own = await openOneProcess(suite.url);
  own.fetcher.pause(0);
  await own.publish("a");
  expect(own.received).toEqual([]);
  own.fetcher.resume(0);
  await own.fetch();
  expect(own.received).toEqual(["0 a"]);
});

test("a reader that has lost its partition is handed nothing until it has fetched again", async () => {
  await using own = await openOneProcess(suite.url);
  own.fetcher.reset();
  await own.publish("a");
  own.fetcher.seek(0, 1n);
  own.fetcher.resume(0);
  await own.publish("b");
  expect(own.received).toEqual([]);
  await own.fetch();
  expect(own.received).toEqual(["1 b"]);
});

test("a fetch that a local append overtakes repeats nothing and misses nothing", async () => {
  await using own = await openOneProcess(suite.url);
  const { pool } = own.connections.requests;
  const taken = await Promise.all(Array.from({ length: pool.options.max }, () => pool.connect()));
  own.fetcher.wake(0);
  const fetched = own.fetch();
  await own.publish("a");
  await own.publishElsewhere("b");
  for (const client of taken) client.release();
  await fetched;
  await own.fetch();
  expect(own.received).toEqual(["0 a", "1 b"]);
});

test("a busy process fetches appends together once they keep coming in quick succession", async () => {
  await using own = await openOneProcess(suite.url);
  using _busy = makeProcessBusy();
  const all = Array.from({ length: 16 }, (_, offset) => `${offset} a`);
  for (const _ of all) await own.publish("a", { afterMs: 1 });
  expect(own.received).toEqual(all.slice(0, 13));
  await own.fetch();
  expect(own.received).toEqual(all);
});

test("others are notified once a second, and at once of a partition that the process does not read or has just lost", async () => {
  await using own = await openOneProcess(suite.url);
  const heard: string[] = [];
  const listening = suite.db.listener.on(LOG_CHANNEL, (payload = "open") =>
    heard.push(payload.replace(`${own.topic} `, "")),
  );
  listening.open();
  using _closing = { [Symbol.dispose]: () => listening.close() };
  await expect.poll(() => heard).toEqual(["open"]);
  for (const afterMs of [10, 10, 10, 1_000, 10]) await own.publish("a", { afterMs });
  await own.publish("b", { partition: 1 });
  await expect.poll(() => heard).toEqual(["open", "0", "0", "1"]);

  vi.spyOn(own.fetcher, "reads").mockReturnValueOnce(true).mockReturnValue(false);
  await own.publish("c");
  await expect.poll(() => heard).toEqual(["open", "0", "0", "1", "0"]);
});
