import { beforeAll, expect, test } from "vitest";

import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { createEventStore, SEARCH_SETTINGS } from "#event-store/postgres/index.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";

import { openDatabase, sketchEvent, useDatabase } from "../../support/postgres/fixture.ts";
import { plansOf, rowsRead } from "../../support/postgres/plans.ts";
import { recordStatements } from "../../support/recorded-statements.ts";

// The start of a tail with `last`, in a log that is longer than the sample of 500 records that is scanned first.

const suite = useDatabase();

const TOPIC = "events";
const PARTITIONS = 2;
const RECORDS = 2_000;
/** Ten stored events of each partition lie beyond it. */
const END = RECORDS - 10;
const START = Date.now() - 60_000;

/** For each tag, the offsets whose events have it. The sample begins at 1,490. */
const TAGS: Readonly<Record<string, (offset: number) => boolean>> = {
  frequent: (offset) => offset % 2 === 0,
  occasional: (offset) => offset % 10 === 0,
  rare: (offset) => [0, 489, 490, 1_489, 1_490, END].includes(offset),
  formerly: (offset) => offset < 1_000,
  absent: () => false,
};

/** Each event was accepted after the one before. */
const LOG = Array.from({ length: PARTITIONS * RECORDS }, (_, index) => ({
  partition: index % PARTITIONS,
  offset: Math.floor(index / PARTITIONS),
  acceptTime: START + index,
}));

let db: Database;

beforeAll(async () => {
  db = openDatabase(suite.url, { settings: SEARCH_SETTINGS });
  const events = LOG.map(({ partition, offset, acceptTime }) => {
    const tags = Object.keys(TAGS).filter((tag) => TAGS[tag]!(offset));
    const extensions = new Map([["tags", ["any", ...tags].join(",")]]);
    const id = `${partition}/${offset}`;
    return sketchEvent({ topic: TOPIC, partition, offset: BigInt(offset), acceptTime, id, extensions });
  });
  const ofOtherTopic = sketchEvent({ topic: "other", offset: 700n, extensions: new Map([["tags", "rare"]]) });
  await transaction(suite.db, (tx) => insertEvents(tx, [...events, ofOtherTopic]));
  return () => db[Symbol.asyncDispose]();
});

const TO = new Map(Array.from({ length: PARTITIONS }, (_, partition) => [partition, BigInt(END)]));

function findNewest(at: Database, filter: string, count: number, lookBack: number) {
  const query = { filter: filterOf(filter), visibility: ALL_EVENTS, now: 0, to: TO };
  return createEventStore(at).offsetsOfNewest(TOPIC, { ...query, count, lookBack: BigInt(lookBack) });
}

test.each(Object.keys(TAGS))(
  "the newest matches of the tag %s are found, for any count and look-back",
  async (tag) => {
    for (const lookBack of [500, 501, 1_500, 100_000]) {
      const matches = LOG.filter(
        ({ offset }) => offset >= END - lookBack && offset < END && TAGS[tag]!(offset),
      );
      for (const count of [1, 5, 51, 101, 1_000]) {
        const newest = matches.slice(-count).toReversed();
        const starts = newest.map(({ partition, offset }) => [partition, BigInt(offset)] as const);
        const expected = { offsets: new Map([...TO, ...starts]), count: newest.length };
        expect(await findNewest(db, `tags:${tag}`, count, lookBack), `${count} in ${lookBack}`).toEqual(
          expected,
        );
      }
    }
  },
);

test("an event with the terms counts only if it matches the whole filter", async () => {
  expect(await findNewest(db, "tags:rare NOT tags:frequent", 100, 100_000)).toEqual({
    offsets: new Map([...TO.keys()].map((partition) => [partition, 489n])),
    count: 4,
  });
});

test.each([
  ["tags:rare", 100, 1_100],
  ["tags:absent", 100, 1_100],
  ["tags:frequent", 10, 50],
])("a search for the newest matches of %s does not read the whole log", async (filter, count, maxRows) => {
  const recorded = recordStatements(db);
  await findNewest(recorded, filter, count, 100_000);
  const rows = rowsRead(await plansOf(db, recorded.statements));
  expect(rows).toBeGreaterThan(0);
  expect(rows).toBeLessThan(maxRows);
});
