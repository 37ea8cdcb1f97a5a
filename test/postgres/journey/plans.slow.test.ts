import { beforeAll, expect, test } from "vitest";

import { type LogPosition } from "#core/event.ts";
import { type EventLookup } from "#core/store/lookup.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import {
  countUnread,
  factsByName,
  factsByPosition,
  MAX_ROWS,
  type StatementName,
  STATEMENTS,
} from "#postgres/journey/facts.ts";
import { type Database } from "#postgres/db/pool.ts";
import { SEARCH_SETTINGS } from "#event-store/postgres/search/search.ts";
import { mergeTerms } from "#event-store/postgres/search/term-index.ts";
import { transaction } from "#postgres/db/tx.ts";
import { createEventStore } from "#event-store/postgres/index.ts";

import { openDatabase, sketchEvent, useDatabase } from "../../support/postgres/fixture.ts";
import { plansOf } from "../../support/postgres/plans.ts";
import { recordStatements } from "../../support/recorded-statements.ts";

// Checks which indexes the journey queries use, on tables large enough to matter. One name has 5,000 duplicates.

const suite = useDatabase();
const EVENTS = 5_000;
const NOW = Date.now();

let db: Database;
beforeAll(async () => {
  db = openDatabase(suite.url, { settings: SEARCH_SETTINGS });
  const events = Array.from({ length: EVENTS }, (_, index) =>
    sketchEvent({
      source: "/a",
      id: `id${index}`,
      offset: BigInt(index),
      partition: index % 12,
      time: new Date(NOW - index * 60_000).toISOString(),
    }),
  );
  await transaction(suite.db, (tx) => insertEvents(tx, events));
  await mergeTerms(suite.db);
  await suite.db.pool.query(`
    insert into events.duplicate (occurred_at, recorded_at, "offset", partition, differs, topic, source, id)
    select to_timestamp(0), now() + n * interval '1 s', n, n % 12, false, 'events', '/a', 'often' from generate_series(1, 5000) as n;
    insert into events.duplicate (occurred_at, "offset", partition, differs, topic, source, id)
    select now(), n, 12, false, 'events', '/a', 'other' || n from generate_series(1, 20000) as n;
    insert into events.duplicate (occurred_at, "offset", partition, differs, topic, source, id, first_id, first_occurred_at)
    select now(), n, 13, false, 'events', '/a', 'keyed' || n, 'first' || n, now() from generate_series(1, 5000) as n;
    insert into consumer.dead_letter (time, record_time, "offset", partition, attempt, group_id, topic, letter_topic, reason, detail, source, id)
    select now(), now(), n, n % 12, 0, 'g', 'events', 'dlq', 'UNPERSISTABLE', '', '/a', 'bad' || n % 10000 from generate_series(1, 20000) as n;
    insert into consumer.replay ("offset", to_offset, partition, to_partition, attempt, group_id, topic, to_topic, principal, cause)
    select n, n + 100000, n % 12, n % 12, 1, 'g', 'events', 'events', 'bob', 'auditEntries/1' from generate_series(1, 20000) as n;
    insert into consumer.skip (from_offset, to_offset, partition, group_id, topic, kind)
    select 10 * n, 10 * n + 5, 0, 'g', 'events', 'NO_RECORD' from generate_series(1, 100000) as n;
    insert into consumer.skip (from_offset, to_offset, partition, group_id, topic, kind) values (3, 780, 1, 'g', 'events', 'LOST');
    analyze`);
  return () => db[Symbol.asyncDispose]();
});

const AT = [["events"], [3], [15]];
const CASES: Readonly<Record<StatementName, readonly [values: readonly unknown[], index: RegExp]>> = {
  duplicates: [["/a", "often"], /^duplicate_event_idx$/],
  deadLetters: [["/a", "bad15"], /^dead_letter_event_idx$/],
  duplicatesAt: [AT, /^duplicate_pkey$/],
  deadLettersAt: [[...AT, "g"], /^dead_letter_pkey$/],
  replaysOf: [[...AT, "g"], /^replay_letter_idx$/],
  replaysTo: [[["events"], [3], [100_015]], /^replay_pkey$/],
  skip: [["g", "events", 0, 150_003], /^skip_pkey$/],
  unread: [["g"], /^skip_unread_idx$/],
};

test.each(Object.entries(CASES))("%s reads only a range of its index", async (name, [values, index]) => {
  expectIndexRange(
    await plansOf(db, [{ name, text: STATEMENTS[name as StatementName], values: [...values] }]),
    index,
  );
});

test.each<[string, (store: EventLookup) => Promise<unknown>, RegExp]>([
  [
    "name",
    (store) => store.findByName({ source: "/a", id: "id15" }, MAX_ROWS, ALL_EVENTS),
    /^event_(\d{4}_\d{2}|default)_terms_blocks_of_idx$/,
  ],
  [
    "name and time",
    (store) => store.findByName({ source: "/a", id: "id0", time: BigInt(NOW) * 1_000n }, 1, ALL_EVENTS),
    /^event_\d{4}_\d{2}_pkey$/,
  ],
  [
    "position",
    (store) => store.findAt([{ topic: "events", partition: 3, offset: 15n }], MAX_ROWS, ALL_EVENTS),
    /^event_(\d{4}_\d{2}|default)_partition_offset_idx$/,
  ],
])("an event's lookup by %s reads only a range of its index", async (_, lookUp, index) => {
  const recorded = recordStatements(db);
  await lookUp(createEventStore(recorded));
  expectIndexRange(await plansOf(db, recorded.statements), index);
});

function expectIndexRange(nodes: Awaited<ReturnType<typeof plansOf>>, index: RegExp): void {
  // Any index is fine for an empty monthly partition.
  const indexes = nodes
    .filter((node) => node["Actual Rows"] + (node["Rows Removed by Filter"] ?? 0) > 0)
    .flatMap((node) => node["Index Name"] ?? []);
  expect(indexes.length).toBeGreaterThan(0);
  for (const each of indexes) expect(each).toMatch(index);
  expect(nodes.map((node) => node["Node Type"])).not.toContain("Seq Scan");
  for (const node of nodes) expect(node["Actual Rows"] * node["Actual Loops"]).toBeLessThanOrEqual(1_000);
}

test("returns the first hundred of thousands of duplicates and sets truncated", async () => {
  const signal = AbortSignal.timeout(60_000);
  const facts = await factsByName(
    db,
    createEventStore(db),
    { source: "/a", id: "often", time: undefined },
    signal,
  );
  expect(facts.duplicates.map(({ position }) => position.offset)).toEqual(
    Array.from({ length: MAX_ROWS }, (_, index) => BigInt(index + 1)),
  );
  expect(facts.truncated).toBe(true);
});

test("counts unread skips, however many NO_RECORD skips there are", async () => {
  expect(await countUnread(db, "g", AbortSignal.timeout(60_000))).toBe(777n);
});

test("looks up a hundred positions in one call", async () => {
  const positions = Array.from({ length: MAX_ROWS }, (_, index): LogPosition => ({
    topic: "events",
    partition: index % 12,
    offset: BigInt(index),
  }));
  const facts = await factsByPosition(db, createEventStore(db), "g", positions, AbortSignal.timeout(60_000));
  expect(facts.stored).toHaveLength(MAX_ROWS);
  expect(facts.deadLetters).toHaveLength(MAX_ROWS - 1);
  expect(facts.duplicates).toHaveLength(MAX_ROWS - 1);
  expect(facts.replays).toHaveLength(MAX_ROWS - 1);
  expect(facts.truncated).toBe(false);
});

test("a lookup by name uses the term index even if many events share each time", async () => {
  const time = new Date(NOW - 45 * 86_400_000).toISOString();
  const events = Array.from({ length: EVENTS }, (_, index) =>
    sketchEvent({ source: "/a", id: `burst${index}`, offset: BigInt(EVENTS + index), time }),
  );
  await transaction(suite.db, (tx) => insertEvents(tx, events));
  await mergeTerms(suite.db);
  await suite.db.pool.query("analyze events.event");
  const recorded = recordStatements(db);
  const [store, key] = [createEventStore(recorded), { source: "/a", id: "burst15" }];
  await store.findByName(key, MAX_ROWS, ALL_EVENTS);
  await store.timesOf([key], ALL_EVENTS);
  expectIndexRange(await plansOf(db, recorded.statements), /_terms_blocks_of_idx$/);
});
