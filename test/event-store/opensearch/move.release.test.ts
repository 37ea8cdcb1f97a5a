import { expect, onTestFinished, test } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { type EventReader } from "#core/store/store.ts";
import { fullKeyOf } from "#core/store/writer.ts";
import { readStoreChoice, USES_OPENSEARCH } from "#event-store/installation.ts";
import { beginRemoval, listIndices } from "#event-store/opensearch/catalog/indices.ts";
import { documentId } from "#event-store/opensearch/document.ts";
import { compareAllGroups } from "#event-store/opensearch/groups/compare.ts";
import { dayOf, indexOfDay } from "#event-store/opensearch/index-ranges.ts";
import { createOpenSearchStore } from "#event-store/opensearch/index.ts";
import { readAliases } from "#event-store/opensearch/indices.ts";
import { setUpOpenSearch } from "#event-store/opensearch/setup.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { moveCheckpoints } from "#postgres/consumers/checkpoints.ts";
import { type Claim, takeOver } from "#postgres/consumers/claims.ts";
import { transaction } from "#postgres/db/tx.ts";
import { commitBatches, skipRange } from "#postgres/persist/commit.ts";

import { type EventSketch, openDatabase, sketchEvent } from "../../support/postgres/fixture.ts";
import { silentLogger } from "../../support/logger.ts";
import { expire, persistBatch } from "../../support/persist.ts";
import { settleGroups, useOpenSearch } from "./fixture.ts";
import { runStoreCommand } from "../../support/cli/store-command.ts";
import { confirmRetention } from "../../support/retention.ts";

// test/upgrade/opensearch-move.release.test.ts moves a running Weir. The tests here run in order.

const suite = useOpenSearch();
const store = (args: string) => runStoreCommand(suite.url, suite.cluster, args);
const claim = (partition: number, db = suite.db): Promise<Claim> =>
  takeOver(db, { group: "g", topic: "events", partition, owner: "test" });
const batchOf = (events: readonly StoredEvent[]) => ({
  events,
  deadLetters: [],
  skips: [],
  nextOffset: events.at(-1)!.position.offset + 1n,
});
const restart = (partition: number, to: bigint, topicId: string) =>
  transaction(suite.db, (tx) =>
    moveCheckpoints(tx, createEventStore(suite.db), {
      group: "g",
      moves: [{ topic: "events", partition, to, logStart: 0n, topicId }],
    }),
  );

const stored: StoredEvent[] = [];

async function persist(partition: number, ...sketches: readonly EventSketch[]): Promise<StoredEvent[]> {
  const events = sketches.map((each) => sketchEvent({ ...each, partition }));
  await persistBatch(suite.db, await claim(partition), batchOf(events));
  stored.push(...events);
  return events;
}

test("a copy that has lost an event does not become the store, and cancelling leaves nothing of it", async () => {
  const [lost] = await persist(9, { offset: 0n }, { offset: 1n });
  await expect(store("clean --yes")).resolves.toContain("No move");
  await store("move --copy-only --yes");
  await expect(setUpOpenSearch(suite.cluster, suite.db, silentLogger)).rejects.toThrow("store move");
  await expect(store("clean --yes")).rejects.toThrow("PostgreSQL is still the store");

  const [alias] = (await readAliases(suite.cluster)).keys();
  await suite.cluster.request({ method: "DELETE", path: `/${alias}/_doc/${documentId(fullKeyOf(lost!))}` });
  await expect(store("move --yes")).rejects.toThrow(/OpenSearch has 1 events for \S+, but should have 2/);
  expect(await readStoreChoice(suite.db.pool)).toBeUndefined();

  await store("cancel --yes");
  expect((await readAliases(suite.cluster)).size).toBe(0);
  expect((await suite.db.pool.query("table events.committed_offsets")).rows).toEqual([]);
});

test("a move follows rewinds and recreated topics between its runs, and suspends retention", async () => {
  const large = new Uint8Array(900_000).fill(0xfe);
  await restart(0, 0n, "first");
  const [early] = await persist(0, { offset: 0n, time: "1969-07-20T20:17:40.123456789+02:00" });
  await skipRange(suite.db, createEventStore(suite.db), await claim(0), {
    from: 1n,
    to: 3n,
    kind: "ELSEWHERE",
  });
  const extensions = new Map([["weiridempotencykey", "k"]]);
  const [keyed] = await persist(0, { offset: 3n, extensions });
  await restart(1, 0n, "first");
  const [ofOldTopic] = await persist(1, { offset: 0n }, { offset: 1n });
  await restart(2, 5_000_000_000n, "first");
  await persist(
    2,
    ...Array.from({ length: 7 }, (_, at) => ({ offset: 5_000_000_000n + BigInt(at), data: large })),
  );
  await store("move --copy-only --yes");

  await expire(suite.db, new Date("2999-01-01"));
  await expect(suite.db.pool.query("insert into events.log_floor table events.log_floor")).rejects.toThrow(
    "Retention is suspended",
  );
  await restart(0, 1n, "first");
  const [reread] = await persist(0, { offset: 1n });
  await restart(1, 0n, "second");
  const [ofNewTopic] = await persist(1, { offset: 0n });
  const logs = [await claim(0), await claim(1)];
  const storedOffsets = (reader: EventReader) =>
    Promise.all(logs.map((log) => reader.countStored({ ...log, from: 0n, to: 10n })));
  const before = await storedOffsets(createEventStore(suite.db));
  expect(await store("move --yes")).toContain(`Verified ${stored.length} events.`);

  const db = openDatabase(suite.url, { settings: USES_OPENSEARCH });
  onTestFinished(() => db[Symbol.asyncDispose]());
  const moved = createOpenSearchStore(suite.cluster, db);
  expect(await storedOffsets(moved)).toEqual(before);
  const digest = (event: StoredEvent | undefined) => ({
    ...event,
    event: {
      ...event?.event,
      data: event?.event.data && Buffer.from(event.event.data.bytes).toString("hex"),
    },
  });
  expect((await moved.fetch(db.pool, stored.map(fullKeyOf))).map(digest)).toEqual(stored.map(digest));
  await settleGroups({ cluster: suite.cluster, db });
  expect(await compareAllGroups(suite.cluster, db, new AbortController().signal)).toEqual({
    agreeingEvents: stored.length,
    differences: [],
  });

  // Only new and adopted events get deliveries.
  const repeats = [early!, reread!, ofOldTopic!, ofNewTopic!].map((each, at) => ({
    ...each,
    position: { topic: "events", partition: 3, offset: BigInt(at) },
  }));
  const [outcome] = await transaction(db, await moved.write([{ events: repeats, logSince: "-infinity" }]));
  expect(outcome).toEqual({
    written: [],
    repeated: repeats.map((event) => ({ event, isSamePosition: false, differs: false })),
  });
  const again = [{ events: [sketchEvent({ partition: 3, offset: 4n, extensions })], logSince: "-infinity" }];
  expect(await transaction(db, await moved.write(again))).toMatchObject([
    { repeated: [{ first: fullKeyOf(keyed!) }] },
  ]);
  const skipped = [{ claim: await claim(0, db), batch: batchOf([sketchEvent({ offset: 2n })]) }];
  expect(await commitBatches(db, moved, skipped)).toMatchObject([{ written: 1 }]);
  await expect(store("cancel --yes")).rejects.toThrow("cannot be undone");
});

test("cleaning deletes nothing while OpenSearch lacks a moved event that has not expired", async () => {
  const count = async (table: string) => (await suite.db.pool.query(`select from ${table}`)).rowCount;
  const indices = await listIndices(suite.db.pool);
  // The previous test has stored a new event since the switch, which must not make up for the recent one.
  const [old, recent] = [stored.find(({ event }) => event.time!.seconds < 0)!, stored.at(-1)!];
  for (const key of [old, recent].map(fullKeyOf)) {
    const { name } = indexOfDay(indices, dayOf(key.occurredAt))!;
    await suite.cluster.request({ method: "DELETE", path: `/${name}/_doc/${documentId(key)}` });
  }
  await expect(store("clean --yes")).rejects.toThrow("only 0 of the 1 events that were moved for 1969-07-20");
  const env = {
    ...suite.cluster.env,
    WEIR_RETENTION: "13mo",
    WEIR_RETENTION_GRACE: "0s",
    WEIR_RETENTION_DROP: "false",
  };
  await confirmRetention(suite.url, env);
  await expect(runStoreCommand(suite.url, { env }, "clean --yes")).rejects.toThrow("were moved for 2");
  await transaction(suite.db, (tx) => beginRemoval(tx, { ...indices[0]!, index: "", drop: false }));
  await expect(store("clean --yes")).rejects.toThrow("were moved for 2");
  await expect(runStoreCommand(suite.url, { env: {} }, "clean --yes")).rejects.toThrow("WEIR_OPENSEARCH_URL");
  expect(await count("events.moved_event")).toBe(stored.length);

  await store("clean --yes --accept-loss");
  expect(await count("events.event")).toBe(0);
});
