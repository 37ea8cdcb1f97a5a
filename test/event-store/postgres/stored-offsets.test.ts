import { expect, test } from "vitest";

import { createEventStore, SEARCH_SETTINGS } from "#event-store/postgres/index.ts";

import { commit } from "../../support/event-store/fixture.ts";
import { openDatabase, useDatabase } from "../../support/postgres/fixture.ts";
import { plansOf } from "../../support/postgres/plans.ts";
import { recordStatements } from "../../support/recorded-statements.ts";

const suite = useDatabase();

async function store(topic: string, partition: number, offsets: readonly number[]): Promise<void> {
  const sketches = offsets.map((offset) => {
    return { topic, partition, offset: BigInt(offset), id: `${topic}/${partition}/${offset}` };
  });
  await commit({ db: suite.db, store: createEventStore(suite.db) }, sketches);
}

const RANGE = { topic: "events", from: 0n, to: 1_000n, logSince: "-infinity" };

test("the audit counts a store's only topic from the index alone", async () => {
  await store(
    "events",
    0,
    Array.from({ length: 1_000 }, (_, offset) => offset),
  );
  await suite.db.pool.query("vacuum (analyze) events.event");
  await using db = openDatabase(suite.url, { settings: SEARCH_SETTINGS });
  const recorded = recordStatements(db);
  expect(await createEventStore(recorded).countStored({ ...RANGE, partition: 0 })).toEqual({
    count: 1_000n,
    ranges: [{ from: 0n, to: 1_000n }],
  });
  const scans = (await plansOf(db, recorded.statements)).filter(
    (node) => node["Relation Name"]?.startsWith("event_") && node["Actual Rows"] > 0,
  );
  expect(scans.map((node) => node["Node Type"])).toEqual(["Index Only Scan"]);
});

test("an event of another topic does not fill a gap, even if that topic's checkpoint is gone", async () => {
  const countOf = (topic: string) =>
    createEventStore(suite.db).countStored({ ...RANGE, topic, partition: 1 });
  await store("earlier", 1, [1]);
  await suite.db.pool.query("delete from consumer.checkpoint where topic = 'earlier'");
  expect(await countOf("events")).toEqual({ count: 0n, ranges: [] });
  await store("events", 1, [0, 2]);
  expect(await countOf("events")).toEqual({
    count: 2n,
    ranges: [
      { from: 0n, to: 1n },
      { from: 2n, to: 3n },
    ],
  });
});
