import { AsyncLocalStorage } from "node:async_hooks";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { expect, test } from "vitest";

import { type Claim, takeOver } from "#postgres/consumers/claims.ts";
import { type Batch, type PersistResult } from "#postgres/persist/commit.ts";
import { createBatchWriter } from "#postgres/persist/batch-writer.ts";
import { createEventStore } from "#event-store/postgres/index.ts";

import { openDatabase, sketchEvent, useDatabase } from "../../support/postgres/fixture.ts";

const suite = useDatabase();
/** Recent, because an event that may have expired takes a slower path. */
const TIME = new Date().toISOString();

/** Claims on partitions of a new topic. */
async function takePartitions(count: number): Promise<readonly Claim[]> {
  const topic = `events-${randomUUID()}`;
  const group = "weir.persist.v1";
  return Promise.all(
    Array.from({ length: count }, (_, partition) =>
      takeOver(suite.db, { group, topic, partition, owner: "a" }),
    ),
  );
}

/** A batch at the start of a partition. */
function batchOf({ topic, partition }: Claim, length = 2): Batch {
  const events = Array.from({ length }, (_, index) =>
    sketchEvent({
      topic,
      partition,
      offset: BigInt(index),
      id: `${topic}/${partition}/${index}`,
      time: TIME,
    }),
  );
  return { events, deadLetters: [], skips: [], nextOffset: BigInt(length) };
}

const stored = (written: number, duplicates = 0): PersistResult => ({
  outcome: "stored",
  written,
  duplicates,
  conflicts: 0,
  redelivered: 0,
});

/** The topic's row count, its partitions, and the number of transactions that wrote them. */
async function rowsOf({ topic }: Claim): Promise<unknown> {
  const { rows } = await suite.db.pool.query<{ counts: unknown }>({
    text: `select json_build_object('transactions', count(distinct xmin::text), 'partitions', array_agg(distinct partition), 'rows', count(*)) as counts
      from events.event where topic = $1`,
    values: [topic],
  });
  return rows[0]!.counts;
}

async function checkpointsOf({ topic }: Claim): Promise<readonly (number | null)[]> {
  const { rows } = await suite.db.pool.query<{ at: number | null }>({
    text: "select next_offset::int as at from consumer.checkpoint where topic = $1 order by partition",
    values: [topic],
  });
  return rows.map(({ at }) => at);
}

test("small batches from several partitions share one transaction", async () => {
  const claims = await takePartitions(4);
  const writer = createBatchWriter(suite.db, createEventStore(suite.db));
  const results = await Promise.all(claims.map((claim) => writer.commit(claim, batchOf(claim))));
  expect(results).toEqual(claims.map(() => stored(2)));
  expect(await rowsOf(claims[0]!)).toEqual({ transactions: 1, partitions: [0, 1, 2, 3], rows: 8 });
  expect(await checkpointsOf(claims[0]!)).toEqual([2, 2, 2, 2]);
});

test("a small batch of new events, with or without a time, is stored in one round trip", async () => {
  const [warmUp, claim] = await takePartitions(2);
  await using db = openDatabase(suite.url, { poolSize: 1 });
  let roundTrips = 0;
  db.pool.on("connect", (client) => client.connection.on("readyForQuery", () => (roundTrips += 1)));
  const writer = createBatchWriter(db, createEventStore(db));
  await writer.commit(warmUp!, batchOf(warmUp!));
  const batch = batchOf(claim!);
  const [timed, other] = batch.events;
  const timeless = { ...other!, acceptTime: Date.now(), event: { ...other!.event, time: undefined } };
  roundTrips = 0;
  expect(await writer.commit(claim!, { ...batch, events: [timed!, timeless] })).toEqual(stored(2));
  expect(roundTrips).toBe(1);

  const retry = { ...timeless, acceptTime: Date.now() + 1, position: { ...timeless.position, offset: 2n } };
  expect(await writer.commit(claim!, { ...batch, events: [retry], nextOffset: 3n })).toEqual(stored(0, 1));
});

test("a small batch claims its idempotency keys", async () => {
  const claims = await takePartitions(3);
  const writer = createBatchWriter(suite.db, createEventStore(suite.db));
  function persist(claim: Claim, ...keys: string[]): Promise<PersistResult> {
    const batch = batchOf(claim);
    const events = batch.events.map((each, index) => ({
      ...each,
      event: { ...each.event, extensions: new Map([["weiridempotencykey", keys[index]!]]) },
    }));
    return writer.commit(claim, { ...batch, events });
  }
  expect(await persist(claims[0]!, "a", "b")).toEqual(stored(2));
  expect(await persist(claims[1]!, "c", "a")).toEqual(stored(1, 1));
  expect(await persist(claims[2]!, "d", "d")).toEqual(stored(1, 1));
});

test("a batch that follows one transaction at once joins the batches that waited for it", async () => {
  const [first, waiting, following] = await takePartitions(3);
  const writer = createBatchWriter(suite.db, createEventStore(suite.db));
  const persist = (claim: Claim): Promise<PersistResult> => writer.commit(claim, batchOf(claim));
  const chained = persist(first!).then(() => persist(following!));
  await once(suite.db.pool, "acquire");
  await Promise.all([chained, persist(waiting!)]);
  expect(await rowsOf(first!)).toMatchObject({ transactions: 2, rows: 6 });
});

test("a large batch gets its own transaction", async () => {
  const claims = await takePartitions(3);
  const writer = createBatchWriter(suite.db, createEventStore(suite.db));
  await Promise.all(claims.map((claim) => writer.commit(claim, batchOf(claim, 300))));
  expect(await rowsOf(claims[0]!)).toEqual({ transactions: 3, partitions: [0, 1, 2], rows: 900 });
});

test("a partition that was taken over is fenced, and the others are stored", async () => {
  const claims = await takePartitions(3);
  await takeOver(suite.db, { ...claims[1]!, owner: "b" });
  const writer = createBatchWriter(suite.db, createEventStore(suite.db));
  const results = await Promise.all(claims.map((claim) => writer.commit(claim, batchOf(claim))));
  expect(results).toEqual([stored(2), { outcome: "fenced" }, stored(2)]);
  expect(await checkpointsOf(claims[0]!)).toEqual([2, null, 2]);
});

test("an event that appears twice in one transaction is stored once and recorded once as a duplicate", async () => {
  const claims = await takePartitions(2);
  const writer = createBatchWriter(suite.db, createEventStore(suite.db));
  const results = await Promise.all(
    claims.map(({ topic, ...claim }) => {
      const event = sketchEvent({ topic, partition: claim.partition, offset: 0n, id: topic, time: TIME });
      const batch = { events: [event], deadLetters: [], skips: [], nextOffset: 1n };
      return writer.commit({ ...claim, topic }, batch);
    }),
  );
  expect(results).toContainEqual(stored(1));
  expect(results).toContainEqual(stored(0, 1));
});

test("a lock on one partition does not block the others", async () => {
  const claims = await takePartitions(3);
  const other = await suite.db.pool.connect();
  try {
    await other.query("begin");
    await other.query({
      text: "select from consumer.checkpoint where topic = $1 and partition = 1 for update",
      values: [claims[0]!.topic],
    });
    const writer = createBatchWriter(suite.db, createEventStore(suite.db));
    const results = claims.map((claim) => writer.commit(claim, batchOf(claim)));
    expect(await Promise.all([results[0], results[2]])).toEqual([stored(2), stored(2)]);
    expect(await checkpointsOf(claims[0]!)).toEqual([2, null, 2]);
    await other.query("commit");
    expect(await results[1]).toEqual(stored(2));
  } finally {
    other.release(true);
  }
});

test("a shared transaction appears in the trace of each of its batches", async () => {
  const claims = await takePartitions(3);
  const within = new AsyncLocalStorage<number>();
  const begun: (number | undefined)[] = [];
  const ended: (string | undefined)[] = [];
  const startSpan = () => {
    begun.push(within.getStore());
    return {
      context: { traceParent: undefined, traceState: undefined },
      set: () => {},
      end: (error?: string) => void ended.push(error),
    };
  };
  const writer = createBatchWriter({ ...suite.db, startSpan }, createEventStore(suite.db));
  await Promise.all(
    claims.map((claim) => within.run(claim.partition, () => writer.commit(claim, batchOf(claim)))),
  );
  expect(begun).toEqual([0, 1, 2]);
  expect(ended).toEqual([undefined, undefined, undefined]);
});
