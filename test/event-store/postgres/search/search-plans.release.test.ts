import { beforeAll, expect, test } from "vitest";

import { parseFilter } from "#core/filter/parse.ts";
import { type FacetField, type SearchQuery } from "#core/store/search.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { facetEvents } from "#event-store/postgres/search/facets.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { type Database } from "#postgres/db/pool.ts";
import { exportEvents, SEARCH_SETTINGS, searchEvents } from "#event-store/postgres/search/search.ts";
import { rollUp } from "#event-store/postgres/rollups/roll-up.ts";
import { countEvents, histogramEvents } from "#event-store/postgres/search/summaries.ts";
import { mergeTerms } from "#event-store/postgres/search/term-index.ts";
import { transaction } from "#postgres/db/tx.ts";
import { getEvent } from "#event-store/postgres/lookup.ts";

import { recordStatements } from "../../../support/recorded-statements.ts";
import { openDatabase, sketchEvent } from "../../../support/postgres/fixture.ts";
import {
  type PlanNode,
  plansOf,
  rowsRead,
  useDatabaseWithFullStatistics,
} from "../../../support/postgres/plans.ts";

// Checks which indexes serve typical searches, on a table large enough for it to matter: 60,000 events over 90 days.
// The plans come from the exact statements that the search functions send.

const suite = useDatabaseWithFullStatistics();

/** Always well into the month: for a partition with only a few hours of events, any index would do. */
const NOW = new Date().setUTCDate(20);
const DAY_MS = 86_400_000;
const TEMPLATES = 2_000;
/** Each template event recurs every three days. */
const COPIES = 30;

let db: Database;

beforeAll(async () => {
  db = openDatabase(suite.url, { settings: SEARCH_SETTINGS });
  const events = Array.from({ length: TEMPLATES }, (_, index) =>
    sketchEvent({
      offset: BigInt(index),
      partition: index % 12,
      id: `id${index}`,
      type: index % 3 === 0 ? "com.acme.order.paid" : `com.acme.stock${index % 90}.moved`,
      source: `/acme/shop-${index % 60}`,
      time: new Date(NOW - ((index + 1) * 3 * DAY_MS) / TEMPLATES).toISOString(),
      extensions: new Map([
        ["severitytext", index % 100 === 0 ? "ERROR" : "INFO"],
        ["tags", index % 500 === 1 ? "rare" : "usual"],
        ["tenant", `t${index % 120}`],
      ]),
      datacontenttype: "application/json",
      data: Buffer.from(
        JSON.stringify({
          amount: index % 1_000,
          weight: index,
          status: index % 2 === 0 ? "open" : "paid",
          voucher: `v${index}`,
          note: `parcel ${index % 400 === 7 ? "zeppelin" : "bicycle"} ${index % 300 === 7 ? "quartz" : "granite"} ${index === 77 ? "needlehay" : ""}`,
        }),
      ),
    }),
  );
  await transaction(suite.db, (tx) => insertEvents(tx, events));
  const { rows } = await suite.db.pool.query<{ name: string }>(
    "select attname as name from pg_attribute where attrelid = 'events.event'::regclass and attnum > 0 and not attisdropped",
  );
  const again = new Map([
    ["occurred_at", "occurred_at - copy * interval '3 days'"],
    ["offset", `"offset" + copy * ${TEMPLATES}`],
    ["id", "id || '-' || copy"],
  ]);
  const columns = rows.map(({ name }) => `"${name}"`).join(", ");
  const values = rows.map(({ name }) => again.get(name) ?? `"${name}"`).join(", ");
  // Bulk loading needs a longer timeout on a busy machine.
  await using loader = openDatabase(suite.url, { statementTimeoutMs: 50_000 });
  await loader.pool.query(
    `insert into events.event (${columns}) select ${values} from events.event, generate_series(1, ${COPIES - 1}) as copy`,
  );
  await mergeTerms(loader);
  await loader.pool.query("analyze events.event");
  return () => db[Symbol.asyncDispose]();
});

/** The executed plan nodes of the statements that `run` sends. */
async function nodesOf(run: (db: Database) => Promise<unknown>): Promise<readonly PlanNode[]> {
  const recorded = recordStatements(db);
  await run(recorded);
  const nodes = await plansOf(db, recorded.statements);
  expect(nodes.length).toBeGreaterThan(0);
  return nodes;
}

/** The distinct event indexes used, by their names on the parent table. */
async function indexesOf(nodes: readonly PlanNode[]): Promise<readonly string[]> {
  expect(
    nodes.filter((node) => node["Node Type"] === "Seq Scan" && node["Relation Name"]?.startsWith("event")),
  ).toEqual([]);
  const names = nodes.flatMap((node) => node["Index Name"] ?? []).filter((name) => !isEmptyMonth(name));
  const { rows } = await suite.db.pool.query<{ name: string }>({
    text: `select distinct parent.relname as name from pg_class c join pg_inherits on inhrelid = c.oid join pg_class parent on parent.oid = inhparent
      where c.relname = any($1) order by 1`,
    values: [names],
  });
  return rows.map(({ name }) => name);
}

/** For an empty partition, any index will do. */
function isEmptyMonth(index: string): boolean {
  return (
    index.startsWith("event_default") || monthsOf().every((month) => !index.startsWith(`event_${month}`))
  );
}

/** The months that have events, newest first. */
function monthsOf(days = 90): readonly string[] {
  const months = Array.from({ length: days + 1 }, (_, day) =>
    new Date(NOW - day * DAY_MS).toISOString().slice(0, 7).replace("-", "_"),
  );
  return [...new Set(months)];
}

/** The non-empty months that were scanned, newest first. */
function scannedMonths(nodes: readonly PlanNode[]): readonly string[] {
  const names = nodes.flatMap((node) => node["Relation Name"] ?? []);
  return monthsOf().filter((month) => names.includes(`event_${month}`));
}

function queryOf(filter: string): SearchQuery {
  const parsed = parseFilter(filter);
  if (!parsed.ok) throw new Error(JSON.stringify(parsed.violations));
  return { filter: parsed.value, now: NOW };
}

const page =
  (filter: string, days?: number) =>
  (at: Database): Promise<unknown> => {
    const after =
      days === undefined
        ? undefined
        : { occurredAt: BigInt(NOW - days * DAY_MS) * 1_000n, partition: 0, offset: 0n };
    return searchEvents(at, { ...queryOf(filter), order: "time desc", after, limit: 51 });
  };

const FIELDS: readonly FacetField[] = ["type", "source", "subject", "severity", "tags", "ext.tenant"];

// An ordered scan reads one row from every month to find the newest.
const MONTHS = 10;

test.each([
  ["a frequent type", 'type = "com.acme.order.paid"'],
  ["a frequent tag", "tags:usual"],
  ["a frequent payload value", 'data.status = "open"'],
  ["two frequent words", "parcel bicycle"],
  ["everything", ""],
  ["much of a partition", "partition = 3 offset >= 100"],
  ["a negated condition", "NOT tags:rare"],
])("a page of %s uses an ordered scan that stops early", async (_, filter) => {
  const nodes = await nodesOf(page(filter));
  expect(await indexesOf(nodes)).toEqual(["event_page_idx"]);
  expect(rowsRead(nodes)).toBeLessThan(1_000);
});

test.each([
  ["a rare type", 'type = "com.acme.stock7.moved"'],
  ["a source", 'source = "/acme/shop-7"'],
  ["a severity", "severity >= ERROR"],
  ["a source and a type", 'type = "com.acme.order.paid" source = "/acme/shop-6"'],
])("for a page of %s, the index skips other events without fetching them", async (_, filter) => {
  const nodes = await nodesOf(page(filter));
  expect(await indexesOf(nodes)).toEqual(["event_page_idx"]);
  expect(rowsRead(nodes)).toBeLessThanOrEqual(51 + MONTHS);
});

test.each([
  ["a source that no event has", 'source = "/acme/closed"'],
  ["a rare tag", "tags:rare"],
  ["an extension", 'ext.tenant = "t7"'],
  ["a payload string", 'data.voucher = "v7"'],
  ["a payload number", "data.weight = 7"],
  ["a frequent and a rare word", "parcel zeppelin"],
  ["a phrase", '"zeppelin quartz"'],
  ["a needle", "needlehay"],
  ["a needle among thousands of offsets", "partition = 5 offset < 9000 needlehay"],
  ["a word that no event has", "nobodyeversaidthis"],
  ["an event by its id", 'id = "id77"'],
])("a page of %s uses the term index", async (_, filter) => {
  // Ignore the ordered scan after the last time block, which reads no rows.
  const nodes = (await nodesOf(page(filter))).filter(
    (node) => node["Node Type"] !== "Index Scan" || rowsRead([node]) > 0,
  );
  expect(await indexesOf(nodes)).toEqual(["event_terms_idx"]);
});

test.each([
  ["partition = 0 offset = 1234", 1],
  ["offset = 1234", 1],
  ["partition = 3 offset >= 59900", 10],
  ["partition > 11", 0],
  ["partition = 0 offset >= 1000 offset < 1100 severity >= WARN", 100],
])("a filter on log positions uses the log index: %s", async (filter, offsets) => {
  const found = [
    page(filter),
    (at: Database) => countEvents(at, { ...queryOf(filter), limit: 10_001 }),
    (at: Database) => histogramEvents(at, queryOf(filter)),
    (at: Database) =>
      facetEvents(at, {
        ...queryOf(filter),
        fields: FIELDS,
        candidates: 50_000,
        sample: 10_000,
        values: 20,
      }),
  ];
  for (const run of found) {
    const nodes = await nodesOf(run);
    expect(await indexesOf(nodes)).toEqual(["event_log_idx"]);
    // The severity facet ignores the severity condition, so the range may be read twice.
    expect(rowsRead(nodes)).toBeLessThanOrEqual(2 * offsets + MONTHS);
  }
});

test("an export resumed weeks after its first page still uses the term index", async () => {
  const first = { ...queryOf('ext.tenant = "t7"'), now: NOW - 20 * DAY_MS };
  const after = { occurredAt: BigInt(NOW - 7 * DAY_MS) * 1_000n, partition: 0, offset: 0n };
  const nodes = await nodesOf(async (at) => {
    let count = 0;
    for await (const { events } of exportEvents(at, { ...first, order: "time", after }))
      count += events.length;
    expect(count).toBeGreaterThan(30);
  });
  expect(await indexesOf(nodes)).toContain("event_terms_idx");
  // Some of the tenant's events, plus the events of the day that has just begun.
  expect(rowsRead(nodes)).toBeLessThan(1_000);
});

test("a page continues in the next window if the first has too few matches", async () => {
  // A seventh of the tenant's events.
  const query = queryOf('ext.tenant = "t7" NOT data.weight < 1600');
  const recorded = recordStatements(db);
  const found = await searchEvents(recorded, { ...query, order: "time desc", after: undefined, limit: 51 });
  const copies = Array.from({ length: 17 }, (_, copy) => (copy === 0 ? "" : `-${copy}`));
  expect(found.map(({ event }) => event.id)).toEqual(
    copies.flatMap((copy) => [1_687, 1_807, 1_927].map((index) => `id${index}${copy}`)),
  );
  expect(recorded.statements).toHaveLength(1);
});

test.each([
  ["a frequent type", 'type = "com.acme.order.paid"', ["event_page_idx"]],
  ["a source", 'source = "/acme/shop-7"', ["event_page_idx"]],
  ["an extension", 'ext.tenant = "t7"', ["event_terms_idx"]],
  ["everything", "", ["event_page_idx"]],
])("a later page of %s skips the newer months", async (_, filter, indexes) => {
  const nodes = await nodesOf(page(filter, 65));
  const used = await indexesOf(nodes);
  expect(used.filter((name) => name !== "event_page_idx")).toEqual(
    indexes.filter((name) => name !== "event_page_idx"),
  );
  const newer = monthsOf(64).slice(0, -1);
  expect(scannedMonths(nodes).filter((month) => newer.includes(month))).toEqual([]);
  expect(scannedMonths(nodes)).not.toEqual([]);
});

test.each([
  ["a type glob", 'type = "com.acme.order.*"'],
  ["a source glob", 'source = "/acme/shop-*"'],
  ["a rare type glob", 'type = "com.acme.stock7.*"'],
  ["a number comparison", "data.amount > 900"],
  ["an array element", "data.items[*].qty > 3"],
])("a page of %s with time bounds scans only the months within them", async (_, condition) => {
  const [from, before] = [50, 45].map((days) => new Date(NOW - days * DAY_MS).toISOString());
  const nodes = await nodesOf(page(`${condition} time >= "${from}" time < "${before}"`));
  await indexesOf(nodes);
  const months = [from!, before!].map((moment) => moment.slice(0, 7).replace("-", "_"));
  // Only the newer month is scanned if it fills the page.
  expect(scannedMonths(nodes)).not.toEqual([]);
  expect(scannedMonths(nodes).filter((month) => !months.includes(month))).toEqual([]);
});

test("a condition that PostgreSQL estimates as rare still gets an ordered scan, even if the table is not in time order", async () => {
  const nodes = await nodesOf(page('source = "*7*" time >= now-7d'));
  expect(await indexesOf(nodes)).toEqual(["event_page_idx"]);
  // One in ten of the week's 4,667 events has a 7 in its source.
  expect(rowsRead(nodes)).toBeLessThan(1_000);
});

test("a term lookup with time bounds reads only the events within them", async () => {
  // Use a full month: one that has just begun has too few events to show a difference.
  const month = monthsOf()[1]!.replace("_", "-");
  const days = `time >= "${month}-10T12:00:00Z" time < "${month}-16T12:00:00Z"`;
  const nodes = await nodesOf(page(`(ext.tenant = "t7" OR ext.tenant = "t8") ${days}`));
  expect(await indexesOf(nodes)).toContain("event_terms_idx");
  // 68 of the two tenants' 1,020 events are in the range.
  expect(rowsRead(nodes)).toBeLessThan(100);
});

test("a day's facets, histogram and total use indexes and scan only its months", async () => {
  const day = queryOf('type = "com.acme.order.paid" time >= now-1d');
  const nodes = [
    ...(await nodesOf((at) =>
      facetEvents(at, { ...day, fields: FIELDS, candidates: 50_000, sample: 10_000, values: 20 }),
    )),
    ...(await nodesOf((at) => histogramEvents(at, day))),
    ...(await nodesOf((at) => countEvents(at, { ...day, limit: 10_001 }))),
  ];
  await indexesOf(nodes);
  const months = monthsOf(1);
  expect(scannedMonths(nodes).filter((month) => !months.includes(month))).toEqual([]);
});

test("unfiltered facets and totals read no more events than they count", async () => {
  const all = queryOf("");
  const total = await nodesOf((at) => countEvents(at, { ...all, limit: 101 }));
  expect(await indexesOf(total)).toEqual(["event_page_idx"]);
  expect(rowsRead(total)).toBeLessThanOrEqual(101 + MONTHS);
  const facets = await nodesOf((at) =>
    facetEvents(at, { ...all, fields: FIELDS, candidates: 100, sample: 50, values: 20 }),
  );
  expect(await indexesOf(facets)).toEqual(["event_page_idx"]);
  // The events are counted first, and then a sample is read.
  expect(rowsRead(facets)).toBeLessThanOrEqual(101 + 50 + 2 * MONTHS);
});

test("an unfiltered histogram and total read only daily rollups, and facets read only their sample", async () => {
  for (let partition = 0; partition < 12; partition++) {
    await takeOver(suite.db, { group: "test", topic: "events", partition, owner: "test" });
    await suite.db.pool.query({
      text: "update consumer.checkpoint set next_offset = $1, high_water = $1 where partition = $2",
      values: [TEMPLATES * COPIES, partition],
    });
  }
  while ((await rollUp(suite.db))!.lag > 0);
  await suite.db.pool.query("analyze events.rollup");
  const nodes = await nodesOf((at) => histogramEvents(at, queryOf("")));
  expect(rowsRead(nodes)).toBe(0);
  expect(nodes.map((node) => node["Index Name"])).toContain("rollup_day_pkey");
  const hours = nodes.filter((node) => node["Relation Name"] === "rollup");
  expect(hours.reduce((sum, node) => sum + node["Actual Rows"], 0)).toBe(0);
  expect(rowsRead(await nodesOf((at) => countEvents(at, { ...queryOf(""), limit: 10_001 })))).toBe(0);
  const facets = await nodesOf((at) =>
    facetEvents(at, { ...queryOf(""), fields: FIELDS, candidates: 100, sample: 50, values: 20 }),
  );
  expect(rowsRead(facets)).toBeLessThanOrEqual(50 + MONTHS);
});

test("even with a backlog, a total reads no events if the rollups reach its limit", async () => {
  const move = (offsets: number): Promise<unknown> =>
    suite.db.pool.query({
      text: "update consumer.checkpoint set next_offset = next_offset + $1, high_water = high_water + $1",
      values: [offsets],
    });
  await move(100_001);
  expect(await countEvents(db, { ...queryOf(""), limit: 101 })).toBe(101);
  expect(rowsRead(await nodesOf((at) => countEvents(at, { ...queryOf(""), limit: 101 })))).toBe(0);
  await move(-100_001);
});

test("events not yet rolled up are looked up by offset, however many others share their time range", async () => {
  const weeks = queryOf("time >= now-15d time < now-1d");
  const countBars = async (): Promise<number> =>
    (await histogramEvents(db, weeks))!.buckets.reduce((sum, { count }) => sum + count, 0);
  const before = await countBars();
  const time = new Date(NOW - 5 * DAY_MS).toISOString();
  const since = Array.from({ length: 12 }, (_, partition) =>
    sketchEvent({ partition, offset: BigInt(TEMPLATES * COPIES), time }),
  );
  await transaction(suite.db, (tx) => insertEvents(tx, since));
  await suite.db.pool.query(
    "update consumer.checkpoint set next_offset = next_offset + 1, high_water = high_water + 1",
  );
  expect(await countBars()).toBe(before + since.length);
  const nodes = await nodesOf((at) => histogramEvents(at, weeks));
  expect(nodes.map((node) => node["Index Name"])).toContain("rollup_pkey");
  const listed = nodes.filter((node) => node["Index Name"]?.startsWith("event_"));
  // This includes the events of the two partly covered hours.
  expect(listed.reduce((sum, node) => sum + node["Actual Rows"] * node["Actual Loops"], 0)).toBeLessThan(200);
});

test("events not yet rolled up are not read if the rollups reach the total's limit", async () => {
  const read = async (text: string, limit: number): Promise<number> =>
    rowsRead(await nodesOf((at) => countEvents(at, { ...queryOf(text), limit })));
  for (const text of ["", 'type = "com.acme.order.paid"']) {
    expect(await read(text, 10_001)).toBe(0);
    expect(await read(text, 100_000)).toBeGreaterThan(0);
  }
});

test("getEvent uses the id's term, or the primary key if given a time", async () => {
  const { rows } = await suite.db.pool.query<{ source: string; micros: string }>(
    "select source, (extract(epoch from occurred_at) * 1000000)::int8 as micros from events.event where id = 'id7-3'",
  );
  const { source, micros } = rows[0]!;
  const named = await nodesOf((at) => getEvent(at, { source, id: "id7" }, ALL_EVENTS));
  expect(await indexesOf(named)).toEqual(["event_terms_idx"]);
  const key = { source, id: "id7-3", time: BigInt(micros) };
  const keyed = await nodesOf((at) => getEvent(at, key, ALL_EVENTS));
  expect(await indexesOf(keyed)).toEqual(["event_pkey", "event_terms_idx"]);
});
