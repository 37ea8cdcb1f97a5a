import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";

import { formatEventName } from "#core/event-name.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { ErasureState } from "#gen/weir/admin/v1/erasure_pb.ts";
import { announceJob } from "#postgres/db/jobs.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";

import { type Child } from "../../dev/process/child.ts";
import { runInProcess } from "../support/cli/command.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { PAYLOADS } from "../support/event-store/payload-cases.ts";
import { openDatabase, sketchEvent } from "../support/postgres/fixture.ts";
import { type Clients, createClients, rejectionOf } from "../support/server/clients.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { publish, sql } from "../support/server/poison.ts";
import { consumerName, erase, textOf, until, untilCompleted } from "../support/erasures/fixture.ts";

const TIME = new Date().toISOString();
const JSON_TYPE = { datacontenttype: "application/json" };

let fixture: DeliveryFixture;
let clients: Clients;
let worker: Child;
let db: Database;

beforeAll(async () => {
  fixture = await startDeliveryFixture({ workers: false });
  worker = await fixture.weir.startWorker();
  ({ clients } = fixture);
  db = openDatabase(fixture.weir.databaseUrl);
});
afterAll(async () => {
  for (const each of [db, fixture]) await each[Symbol.asyncDispose]();
});

const getEvent = async (source: string, id: string) =>
  (await clients.search.getEvent({ name: formatEventName(source, id) })).event!;
const weir = async (...args: readonly string[]) =>
  runInProcess([...args, "--url", fixture.weir.baseUrl, "--token", await fixture.weir.token()]);

/** Erases by a filter with a full-text term, which only an erasure that an earlier release started can have. */
async function eraseByStored(filter: string) {
  await db.pool.query(`create function replace_filter() returns trigger language plpgsql as $$ begin
    new.filter := $filter$${filter}$filter$; return new; end $$;
    create trigger replaces before insert on admin.erasure for each row execute function replace_filter()`);
  return erase(clients, "id = none").finally(() => db.pool.query("drop function replace_filter cascade"));
}

test("it waits for storing, survives a crash, and spares later events", async () => {
  const send = (id: string) =>
    clients.ingest.createEvent({ event: toMessage(sketch({ source: "/late", id, subject: "dave" })) });
  const start = async (filter: string) =>
    (await clients.erasures.startErasure({ filter, dryRun: false, cancelDeliveries: true })).erasure!.name;
  const get = async (name: string) => (await clients.erasures.getErasure({ name })).erasure!;
  await send("stored");
  await expect.poll(() => getEvent("/late", "stored")).toBeDefined();
  const consumer = { name: await consumerName(clients), wait: { seconds: 25n } };
  await clients.consumers.pauseConsumer(consumer);
  await send("accepted");

  await worker.stop();
  const [name, cancelled] = [await start("subject = dave"), await start("source = /late")];
  await clients.erasures.cancelErasure({ name: cancelled });
  await send("later");
  await db.pool.query("update admin.erasure set started_at = now() - interval '1 min'");
  worker = await fixture.weir.startWorker();

  await expect
    .poll(() => get(name))
    .toMatchObject({
      state: ErasureState.RUNNING,
      waitingFor: expect.stringContaining("not stored yet") as string,
      counts: { events: 1n, unstoredRecords: 1n },
    });
  expect((await getEvent("/late", "stored")).eraseTime).toBeDefined();
  worker.kill();
  await worker.exited;
  worker = await fixture.weir.startWorker();
  await clients.consumers.resumeConsumer(consumer);

  expect(await untilCompleted(clients, name)).toMatchObject({ counts: { events: 2n, unstoredRecords: 0n } });
  expect((await getEvent("/late", "accepted")).eraseTime).toBeDefined();
  await expect.poll(async () => textOf(await getEvent("/late", "later"))).toContain("dave");
  expect(await get(cancelled)).toMatchObject({ state: ErasureState.CANCELLED, counts: { events: 0n } });
  expect(await rejectionOf(clients.erasures.cancelErasure({ name }))).toMatchObject({
    reason: "ERASURE_ENDED",
  });
  expect((await db.pool.query("select from admin.erasure where filter is not null")).rows).toEqual([]);
});

test("a full-text term selects nothing for erasure, and may narrow an erasure by text", async () => {
  const pull = await fixture.pull();
  await pull.publish({ id: "ann", subject: "ann@example.com" }, { id: "jo", subject: "jo.ann@example.com" });
  for (const filter of ["ann@example.com", 'id:* "ann@example.com"', "id = none OR NOT ann"])
    for (const flags of [[], ["--yes"]]) {
      const { code, stderr } = await weir("erase", filter, ...flags);
      expect([code, stderr]).toEqual([2, expect.stringMatching(/Name the field.*--containing/)]);
    }
  expect(
    (await weir("erase", '"example"', "--containing", "ann@example.com", "--yes", "--cancel-deliveries"))
      .code,
  ).toBe(0);
  expect((await getEvent(pull.source, "ann")).eraseTime).toBeDefined();
  expect(textOf(await getEvent(pull.source, "jo"))).toContain("jo.ann@example.com");
});

test("a running erasure by a word erases no event that only has a word with the same hash", async () => {
  const pull = await fixture.pull();
  const [word, other] = ["javfyis", "jcglixa"];
  for (const text of [word, other])
    await pull.publish({ id: String(text === word), ...JSON_TYPE, data: JSON.stringify({ text }) });
  expect((await clients.search.searchEvents({ filter: word })).events).toHaveLength(2);
  expect((await eraseByStored(word)).counts).toMatchObject({ events: 1n });
  expect(textOf(await getEvent(pull.source, "false"))).toContain(other);
});

test("subscriptions and erasures read payloads as people send them", async () => {
  const subscription = await fixture.pull({}, { filter: "data.amount > 100 OR data.tag:new OR 90210" });
  const attributes = { specversion: "1.0", source: "/crm", type: "note", time: new Date().toISOString() };
  await publish(
    fixture.weir,
    Object.entries(PAYLOADS).map(([id, [mediaType, value]]) => ({
      headers: [
        ...Object.entries({ ...attributes, id }).map(([name, text]) => [`ce_${name}`, text] as const),
        ["content-type", mediaType] as const,
      ],
      value,
    })),
  );
  const search = async () => (await clients.search.searchEvents({ filter: 'source = "/crm"' })).events;
  await until(async () => (await search()).length === Object.keys(PAYLOADS).length);

  expect((await subscription.deliveries()).map(({ event }) => event).toSorted()).toEqual(
    ["cut-emoji", "form", "id-number", "id-string"].map((id) => formatEventName("/crm", id)),
  );

  // As Weir 0.3 stored it: a search sees no paths in it, so the negation finds it.
  await sql(fixture.weir, "update events.event set data_form = null, readable_data = null where id = 'nul'");
  expect((await erase(clients, "id = nul NOT data.note:*")).counts).toMatchObject({ events: 0n });

  await eraseByStored('data.customer.email = "kim@example.com" OR data.email = "kim@example.com" OR 90210');
  const { events: left } = await clients.search.searchEvents({ filter: 'source = "/crm" datacontenttype:*' });
  expect(left.map(({ name }) => name).toSorted()).toEqual(
    ["binary", "latin1", "lines", "nan", "nul", "other-numbers", "xml"].map((id) =>
      formatEventName("/crm", id),
    ),
  );
});

test("it counts a partition that was detached while it ran", async () => {
  await db.pool.query("create table events.event_2001_01 ()");
  onTestFinished(async () => void (await db.pool.query("drop table events.event_2001_01")));
  const { rows } = await db.pool.query<{
    id: string;
  }>(`insert into admin.erasure (phase, reason, outboxes, started_by, started_at)
    values ('ENDING', '', '{}', 'alice', now()) returning id`);
  await announceJob(db.pool);
  const { counts } = await untilCompleted(clients, `erasures/${rows[0]!.id}`);
  expect(counts).toMatchObject({ detachedPartitions: 1n });
});

test("the list is honoured when events are stored anew, and can be exported and applied again", async () => {
  const pull = await fixture.pull();
  const folder = mkdtempSync(join(tmpdir(), "weir-erasure-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const send = (id: string) => pull.publish({ id, time: TIME, subject: "carol" });
  const forget = (id: string) => db.pool.query("delete from events.event where id = $1", [id]);
  await send("lost");
  await send("restored");

  const planned = await weir("erase", "subject = carol");
  expect(planned).toMatchObject({ code: 0, stdout: expect.stringMatching(/^events +2$/m) as string });
  expect((await getEvent(pull.source, "lost")).eraseTime).toBeUndefined();
  const done = await weir("erase", "subject = carol", "--yes", "--cancel-deliveries");
  expect(done).toMatchObject({ code: 0, stdout: expect.stringMatching(/^state +completed$/m) as string });
  const { eraseTime } = await getEvent(pull.source, "lost");

  await forget("lost");
  await db.pool.query("delete from delivery.delivery where event_id = 'lost'");
  await send("lost");
  expect(await getEvent(pull.source, "lost")).toMatchObject({ eraseTime });
  expect(await pull.deliveries()).toHaveLength(1);

  const exported = (await weir("erasures", "export")).stdout;
  const file = join(folder, "erased.jsonl");
  writeFileSync(file, exported);
  await db.pool.query("delete from admin.erased_item");
  await forget("restored");
  await send("restored");
  expect((await weir("erasures", "apply", file)).code).toBe(0);
  expect(textOf(await getEvent(pull.source, "restored"))).toContain("carol");
  // As Windows PowerShell's > saves it.
  writeFileSync(file, `\ufeff${exported}${exported}`.replaceAll("\n", "\r\n"), "utf16le");
  expect((await weir("erasures", "apply", file, "--yes")).code).toBe(0);
  expect(await getEvent(pull.source, "restored")).toMatchObject({ eraseTime });
  expect((await weir("erasures", "export")).stdout).toBe(exported);

  writeFileSync(file, `${exported}{"name":"events/a:b"}\n`);
  expect(await weir("erasures", "apply", file, "--yes")).toMatchObject({ code: 2 });
});

test("it needs its scope and a filter, and a confirmed count above 10,000 events", async () => {
  const reasonOf = async (request: Parameters<Clients["erasures"]["startErasure"]>[0], by = clients) =>
    (await rejectionOf(by.erasures.startErasure({ ...request, dryRun: false }))).reason;
  const admin = createClients(
    fixture.weir.baseUrl,
    await fixture.weir.token({ scope: "admin.write events.read" }),
  );
  expect(await reasonOf({ filter: "id = 1" }, admin)).toBe("SCOPE_MISSING");
  expect(await reasonOf({ filter: " " })).toBe("INVALID_FILTER");
  expect(await reasonOf({ filter: "id = 1", expectedCount: 1n })).toBe("ERASURE_COUNT_MISMATCH");
  expect(await rejectionOf(clients.erasures.getErasure({ name: "erasures/999" }))).toMatchObject({
    reason: "ERASURE_NOT_FOUND",
  });

  const events = Array.from({ length: 10_001 }, (_, offset) =>
    sketchEvent({ topic: "old", offset: BigInt(offset), source: "/many" }),
  );
  await transaction(db, await createEventStore(db).write([{ events, logSince: "-infinity" }]));
  const filter = "source = /many";
  expect(await reasonOf({ filter })).toBe("ERASURE_COUNT_MISMATCH");
  expect(await reasonOf({ filter, expectedCount: 10_000n })).toBe("ERASURE_COUNT_MISMATCH");
  const { erasure } = await clients.erasures.startErasure({ filter, expectedCount: 10_001n, dryRun: false });
  const progress = async () => (await clients.erasures.getErasure({ name: erasure!.name })).erasure!;
  await expect
    .poll(progress, { timeout: 150_000, interval: 500 })
    .toMatchObject({ state: ErasureState.COMPLETED, counts: { events: 10_001n } });
  expect((await clients.erasures.startErasure({ filter })).erasure!.counts!.events).toBe(0n);
}, 180_000);
