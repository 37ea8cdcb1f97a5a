import { randomUUID } from "node:crypto";
import { beforeAll, expect, test } from "vitest";

import { toErased } from "#core/erasures/erased.ts";
import { type StoredEvent } from "#core/event.ts";
import { type Written, fullKeyOf } from "#core/store/writer.ts";
import { createOpenSearchMaintenance } from "#event-store/opensearch/index.ts";
import { claimKeys } from "#event-store/opensearch/write/idempotency-keys.ts";
import { createOpenSearchWriter } from "#event-store/opensearch/writer.ts";
import { transaction } from "#postgres/db/tx.ts";
import { listIndices } from "#event-store/opensearch/catalog/indices.ts";
import { type Claim, takeOver } from "#postgres/consumers/claims.ts";
import { commitBatches, skipRange } from "#postgres/persist/commit.ts";
import { createSubscription } from "#postgres/subscriptions/store.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { type EventSketch, sketchEvent } from "../../support/postgres/fixture.ts";
import { silentLogger } from "../../support/logger.ts";
import { settleGroups, useOpenSearch } from "./fixture.ts";

const suite = useOpenSearch();
beforeAll(() => settleGroups(suite));
const writer = () => createOpenSearchWriter(suite.cluster, suite.db);

/** Writes the documents, but does not commit. */
const begin = (...events: StoredEvent[]) => writer().write([{ events, logSince: "-infinity" }]);
const commit = async (...events: StoredEvent[]): Promise<Written> =>
  (await transaction(suite.db, await begin(...events)))[0]!;
const fetch = (...events: StoredEvent[]) =>
  transaction(suite.db, (tx) => writer().fetch(tx, events.map(fullKeyOf)));

/** Records of one event, each in a partition of its own. */
function records(sketch: Partial<EventSketch> = {}): readonly [StoredEvent, StoredEvent, StoredEvent] {
  const [id, topic, now] = [randomUUID(), randomUUID(), Date.now()];
  const common = { id, topic, offset: 5n, time: new Date(now).toISOString(), ...sketch };
  const at = (partition: number) => sketchEvent({ ...common, partition, acceptTime: now + partition });
  return [at(0), at(1), at(2)];
}

test("a document that was never committed is new to the next batch with its record, and then a redelivery", async () => {
  const [event] = records({ data: Uint8Array.of(0xff, 0) });
  await begin(event);
  expect(await commit(event)).toEqual({ written: [event], repeated: [] });
  expect(await commit(event)).toEqual({
    written: [],
    repeated: [{ event, isSamePosition: true, differs: false }],
  });
  expect(await fetch(event, sketchEvent({ offset: 0n }))).toEqual([event, undefined]);
});

test("a duplicate adopts a document only while that is not committed", async () => {
  const [first, second, third] = records({ data: Buffer.from("\uFEFFtext") });
  const asDuplicate = (event: StoredEvent) => [{ event, isSamePosition: false, differs: false }];
  await begin(first);
  expect(await commit(second)).toEqual({ written: [], repeated: asDuplicate(second), adopted: [first] });
  await commit(first);
  expect(await commit(third)).toEqual({ written: [], repeated: asDuplicate(third) });
});

test("a retry of an event without a time finds the document of a batch that did not commit", async () => {
  const [first, retry] = records({ time: undefined });
  await begin(first);
  expect(await commit(retry)).toMatchObject({
    written: [],
    repeated: [{ event: { ...retry, acceptTime: first.acceptTime } }],
    adopted: [first],
  });
});

/** Different events with one idempotency key, each in a partition of its own. */
function keyedRecords(): readonly [StoredEvent, StoredEvent, StoredEvent] {
  const extensions = new Map([["weiridempotencykey", randomUUID()]]);
  return [records({ extensions })[0], records({ extensions })[1], records({ extensions })[2]];
}

test("a repeat of an idempotency key adopts a document that is not committed, and never erases it", async () => {
  const [first, repeat] = keyedRecords();
  await begin(first);
  const erased = { ...repeat, eraseTime: Date.now() };
  expect(await commit(erased)).toMatchObject({
    written: [],
    repeated: [{ event: erased }],
    adopted: [first],
  });
  expect(await fetch(first, repeat)).toEqual([first, undefined]);
});

test("a key that was claimed for a document that was never written is free once its lease has ended", async () => {
  const [crashed, next, last] = keyedRecords();
  await claimKeys(suite.cluster, suite.db, [crashed]);
  await expect(commit(next)).rejects.toThrow("must wait");
  await suite.db.pool.query("update events.timeless_key set claimed_at = claimed_at - interval '2 min'");
  expect((await commit(next)).written).toEqual([next]);
  expect(await commit(crashed, last)).toMatchObject({
    written: [],
    repeated: [{ first: fullKeyOf(next) }, { first: fullKeyOf(next) }],
  });
});

test("a record claims its key again if PostgreSQL was restored to before its document", async () => {
  const [first, repeat] = keyedRecords();
  await begin(first);
  await suite.db.pool.query("delete from events.timeless_key");
  expect((await commit(first)).written).toEqual([first]);
  expect((await commit(repeat)).written).toEqual([]);
});

test("an event that is offered in its erased form erases a document that has its content", async () => {
  const [event] = records({ data: Buffer.from("secret") });
  const erased = toErased(event, Date.now());
  await commit(event);
  expect((await commit(erased)).written).toEqual([]);
  expect(await fetch(event)).toEqual([erased]);
});

/** Commits the events of one partition with its checkpoint. */
async function persist(events: readonly StoredEvent[], claim?: Claim) {
  const { topic, partition, offset } = events.at(-1)!.position;
  const batch = { events, deadLetters: [], skips: [], nextOffset: offset + 1n };
  claim ??= await claimOf(topic, partition);
  return (await commitBatches(suite.db, writer(), [{ claim, batch }]))[0];
}

const claimOf = (topic: string, partition: number) =>
  takeOver(suite.db, { group: "g", topic, partition, owner: "test" });

/** Subscribes to a source. The result lists the event ids of its deliveries, in the order of the queue. */
async function subscribeTo(source: string): Promise<() => Promise<readonly string[]>> {
  await createSubscription(
    suite.db,
    { id: `s-${randomUUID()}`, restriction: { tenant: undefined } },
    {
      description: "",
      filter: `source = "${source}"`,
      ordered: false,
      retry: { delaysMs: [0], statuses: [] },
      destination: { kind: "pull", leaseMs: 1_000, coalesce: false },
      secrets: null,
    },
    10,
  );
  const text = "select event_id from delivery.delivery where source = $1 order by position";
  return async () =>
    (await suite.db.pool.query<{ event_id: string }>(text, [source])).rows.map((row) => row.event_id);
}

test("a fenced worker's event gets its delivery from a duplicate, although its own offset is skipped", async () => {
  const source = `/${randomUUID()}`;
  const [first, second] = records({ source });
  const deliveries = await subscribeTo(source);
  const { topic } = first.position;
  const [fenced, successor] = [await claimOf(topic, 0), await claimOf(topic, 0)];
  expect(await persist([first], fenced)).toEqual({ outcome: "fenced" });
  expect(await skipRange(suite.db, writer(), successor, { from: 0n, to: 6n, kind: "RESTART" })).toBe(6n);
  expect(await deliveries()).toEqual([]);

  expect(await persist([second])).toMatchObject({ written: 0, duplicates: 1 });
  expect(await deliveries()).toEqual([first.event.id]);
});

test("deliveries of own and adopted events are created in the order of the log, so that batches cannot deadlock", async () => {
  const common = { source: `/${randomUUID()}`, topic: randomUUID(), time: new Date().toISOString() };
  const at = (id: string, partition: number, offset: bigint) =>
    sketchEvent({ ...common, id, partition, offset });
  const deliveries = await subscribeTo(common.source);
  await begin(at("a", 0, 0n), at("b", 0, 1n), at("d", 2, 0n));
  await persist([at("d", 1, 0n), at("c", 1, 1n), at("b", 1, 2n), at("a", 1, 3n)]);
  expect(await deliveries()).toEqual(["a", "b", "c", "d"]);
});

test("a skip leaves out the offsets that are committed", async () => {
  const [event] = records();
  await persist([event]);
  expect(
    await skipRange(suite.db, writer(), await claimOf(event.position.topic, 0), {
      from: 0n,
      to: 9n,
      kind: "LOST",
    }),
  ).toBe(8n);
});

test("only an event that cannot be indexed is rejected", async () => {
  const [fits] = records({ type: "t".repeat(32_766), subject: "é".repeat(40_000) });
  const [tooLong] = records({ type: "t".repeat(32_767) });
  const reason = writer().rejectionOf(await commit(fits, tooLong).catch((error: unknown) => error));
  expect(reason).toContain("its type is longer");
  expect(await writer().findRejected([fits, tooLong], new AbortController().signal)).toEqual(
    new Map([[tooLong, reason]]),
  );
  expect((await commit(fits)).written).toEqual([fits]);
});

test("content that Lucene could not index as it is does not stop a batch", async () => {
  const long = "語".repeat(40_000);
  const payloads = [
    JSON.stringify({ [long]: 1 }),
    JSON.stringify({ word: "a".repeat(100_000), long }),
    JSON.stringify({ ["語".repeat(5_990)]: long }),
    String.raw`{"\ud800": "\udc00 \u0000", "n": 1e99999}`,
    `{"n": ${"9".repeat(50_000)}, "m": 0.${"1".repeat(50_000)}}`,
    `${"[".repeat(5_000)}${"]".repeat(5_000)}`,
  ];
  const extensions = new Map([
    ["tags", long],
    ["tenant", long],
  ]);
  const events = [
    ...payloads.map((text) => records({ datacontenttype: "application/json", data: Buffer.from(text) })[0]),
    records({ extensions, datacontenttype: "text/plain", data: Buffer.from(long) })[0],
  ];
  await commit(...events);
  expect(await fetch(...events)).toEqual(events);
});

test("a write that reaches no replica fails, and so does one to a lost index", async () => {
  const [event] = records({ time: "2001-01-01T00:00:00Z" });
  await begin(event);
  const { name } = (await listIndices(suite.db.pool))[0]!;
  await suite.cluster.request({ method: "PUT", path: `/${name}/_settings`, body: { number_of_replicas: 1 } });
  await expect(commit(event)).rejects.toThrow("to only one node");

  await suite.cluster.request({ method: "DELETE", path: `/${name}-*` });
  await expect(commit(event)).rejects.toThrow(`has no index ${name}`);
  await expect(fetch(event)).rejects.toThrow(`has no index ${name}`);
});

test("a batch does not commit if retention has removed its index since it was written", async () => {
  const [event] = records({ time: "2010-01-01T00:00:00Z" });
  const maintenance = createOpenSearchMaintenance({
    ...suite,
    telemetry: createTelemetry(silentLogger),
    log: silentLogger,
  });
  const finish = await begin(event);
  const period = (await maintenance.listExpired(new Date("2020-01-01"))).at(-1)!;
  const removal = { drop: true, preserve: async () => {}, catchUp: async () => {} };
  await maintenance.remove(period, removal, new AbortController().signal);
  // The same days have a new index by now.
  await commit(records({ time: "2010-01-01T00:00:00Z" })[0]);
  await expect(transaction(suite.db, finish)).rejects.toThrow("Retention removed an index");
  expect((await commit(event)).written).toEqual([event]);
});
