import { expect, onTestFinished, test, vi } from "vitest";

import { type Database } from "#postgres/db/pool.ts";
import { DELIVERIES_CHANNEL, wakePulls, wakeQueues } from "#postgres/subscriptions/wakeups.ts";

import { createDeliverRole } from "../../../workers/deliveries/role.ts";
import { type Scheduler } from "../../../workers/deliveries/scheduler.ts";
import { openDatabase, useDatabase } from "../../support/postgres/fixture.ts";

const suite = useDatabase();

/** Returns the growing list of payloads, once the connection listens. */
async function listen({ listener }: Database, channel: string): Promise<readonly string[]> {
  const heard: string[] = [];
  const begun = Promise.withResolvers<void>();
  const listening = listener.on(channel, (payload) =>
    payload === undefined ? begun.resolve() : heard.push(payload),
  );
  listening.open();
  onTestFinished(() => listening.close());
  await begun.promise;
  return heard;
}

test("a notification reaches its own process at once and only once, and others through PostgreSQL", async () => {
  await using own = openDatabase(suite.url, { poolSize: 1 });
  const [here, there] = [await listen(own, "news"), await listen(suite.db, "news")];
  for (const payload of ["a", "b", "b"]) own.notifierOf("news").send(payload);
  expect(here).toEqual(["a", "b", "b"]);
  await expect.poll(() => there).toEqual(["a", "b"]);

  // The same payload from the same backend, as when a pooler has passed that on to another process.
  await own.pool.query("notify news, 'a'");
  suite.db.notifierOf("news").send("last");
  await expect.poll(() => here).toEqual(["a", "b", "b", "a", "last"]);
});

test("the scheduler of webhooks is not woken for a pull subscription, whose key any release can read", async () => {
  await using worker = openDatabase(suite.url);
  const stopped = Promise.withResolvers<void>();
  onTestFinished(() => stopped.resolve());
  const wake = vi.fn<Scheduler["wake"]>();
  const scheduler = { wake, sweep() {}, run: () => stopped.promise } as Partial<Scheduler> as Scheduler;
  const role = createDeliverRole({
    scheduler,
    consent: { unconfirmed: undefined },
    tasks: [],
    notifications: worker.listener,
  });
  void role.run(new AbortController().signal);
  const heard = await listen(worker, DELIVERIES_CHANNEL);

  wakePulls(worker, [1]);
  wakePulls(suite.db, [2]);
  wakeQueues(suite.db, [3]);
  await expect.poll(() => heard.map(Number)).toEqual([1, 2, 3]);
  expect(wake.mock.calls).toEqual([[3]]);
});
