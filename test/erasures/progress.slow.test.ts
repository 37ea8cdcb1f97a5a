import { afterAll, beforeAll, expect, test } from "vitest";

import { formatEventName } from "#core/event-name.ts";
import { ErasureState } from "#gen/weir/admin/v1/erasure_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";
import { createEventStore } from "#event-store/postgres/index.ts";

import { type Child } from "../../dev/process/child.ts";
import { openDatabase, sketchEvent } from "../support/postgres/fixture.ts";
import { type Clients, createClients, rejectionOf } from "../support/server/clients.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { consumerName, textOf, untilCompleted } from "../support/erasures/fixture.ts";

let weir: Weir;
let clients: Clients;
let worker: Child;
let db: Database;

beforeAll(async () => {
  weir = await startWeir();
  clients = createClients(weir.baseUrl, await weir.token());
  worker = await weir.startWorker();
  db = openDatabase(weir.databaseUrl);
});
afterAll(async () => {
  for (const each of [db, weir]) await each[Symbol.asyncDispose]();
});

const getEvent = async (source: string, id: string) =>
  (await clients.search.getEvent({ name: formatEventName(source, id) })).event!;

test("it waits for storing, survives a crash, and spares later events", async () => {
  const send = (id: string) =>
    clients.ingest.createEvent({ event: toMessage(sketch({ source: "/late", id, subject: "dave" })) });
  const start = async (filter: string) =>
    (await clients.erasures.startErasure({ filter, dryRun: false })).erasure!.name;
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
  worker = await weir.startWorker();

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
  worker = await weir.startWorker();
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

test("it needs its scope and a filter, and a confirmed count above 10,000 events", async () => {
  const reasonOf = async (request: Parameters<Clients["erasures"]["startErasure"]>[0], by = clients) =>
    (await rejectionOf(by.erasures.startErasure({ ...request, dryRun: false }))).reason;
  const admin = createClients(weir.baseUrl, await weir.token({ scope: "admin.write events.read" }));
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
    .poll(progress, { timeout: 150_000 })
    .toMatchObject({ state: ErasureState.COMPLETED, counts: { events: 10_001n } });
  expect((await clients.erasures.startErasure({ filter })).erasure!.counts!.events).toBe(0n);
}, 180_000);
