import { beforeAll, expect, test } from "vitest";

import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { createOpenSearchStore } from "#event-store/opensearch/index.ts";
import { transaction } from "#postgres/db/tx.ts";

import { sketchEvent } from "../../support/postgres/fixture.ts";
import { offsetsOf } from "../../support/event-store/fixture.ts";
import { useOpenSearch } from "./fixture.ts";

// What reads cost, by the node's own statistics. Each index has one day, and is named here by how many days ago that was.

const suite = useOpenSearch({ indexDays: 1 });
const store = () => createOpenSearchStore(suite.cluster, suite.db);
const DAY_MS = 86_400_000;
const now = Math.floor(Date.now() / DAY_MS) * DAY_MS + DAY_MS / 2;
const DAYS = [-1, 0, 1, 2, 3, 4, 5, 6];
const ALL = { visibility: ALL_EVENTS, filter: undefined, now, order: "time desc", after: undefined } as const;

let end = 0n;
const next = (daysAgo: number): StoredEvent =>
  sketchEvent({ offset: end++, time: new Date(now - daysAgo * DAY_MS).toISOString() });

const begin = (...events: StoredEvent[]) => store().write([{ events, logSince: "-infinity" }]);

async function commit(...events: StoredEvent[]): Promise<readonly StoredEvent[]> {
  await transaction(suite.db, await begin(...events));
  return events;
}

/** The statement with which Weir 0.3.0 commits. */
const OLD_COMMIT = `
insert into events.committed_offsets as known (topic, partition, log, offsets)
select topic, partition, log, range_agg(int8range(first, last, '[]'))
from unnest($1::text[], $2::int4[], $3::int8[], $4::int8[], $5::int8[]) as batch (topic, partition, log, first, last)
group by topic, partition, log order by topic, partition, log
on conflict (topic, partition, log) do update set offsets = known.offsets + excluded.offsets, commits = known.commits + 1`;

async function commitAsOldWorker(event: StoredEvent): Promise<void> {
  await begin(event);
  const { topic, partition, offset } = event.position;
  await suite.db.pool.query(OLD_COMMIT, [[topic], [partition], [0], [offset], [offset]]);
}

/** The offsets that a tail gets from `from` to the end. */
async function tail(from: bigint): Promise<readonly bigint[]> {
  const query = { ...ALL, from: new Map([[0, from]]), to: new Map([[0, end]]), bytes: 2 ** 20 };
  return offsetsOf((await store().readLog("events", query)).events.map(({ stored }) => stored));
}

interface Statistics {
  readonly search: { readonly query_total: number };
  readonly refresh: { readonly external_total: number };
  readonly request_cache: { readonly miss_count: number };
}

async function readStatistics(): Promise<ReadonlyMap<number, Statistics>> {
  const { indices } = await suite.cluster.request<{ indices: Record<string, { total: Statistics }> }>({
    method: "GET",
    path: `/${suite.cluster.config.indexPrefix}-*/_stats/search,refresh,request_cache`,
  });
  const startOf = (index: string): number =>
    Date.parse(/\d{4}\.\d\d\.\d\d/.exec(index)![0].replaceAll(".", "-"));
  return new Map(
    Object.entries(indices)
      .map(([index, { total }]) => [Math.floor((now - startOf(index)) / DAY_MS), total] as const)
      .toSorted(([a], [b]) => a - b),
  );
}

/** Runs a read, and lists the indices that were searched or refreshed, with the number of shard queries in all. */
async function measure<T>(read: () => Promise<T>) {
  const before = await readStatistics();
  const result = await read();
  const changes = [...(await readStatistics())].map(([day, { search, refresh, request_cache: cache }]) => ({
    day,
    queries: search.query_total - before.get(day)!.search.query_total,
    refreshes: refresh.external_total - before.get(day)!.refresh.external_total,
    misses: cache.miss_count - before.get(day)!.request_cache.miss_count,
  }));
  return {
    result,
    searched: changes.filter(({ queries }) => queries > 0).map(({ day }) => day),
    refreshed: changes.filter(({ refreshes }) => refreshes > 0).map(({ day }) => day),
    uncached: changes.filter(({ misses }) => misses > 0).map(({ day }) => day),
    queries: changes.reduce((sum, { queries }) => sum + queries, 0),
  };
}

const count = async (): Promise<number> => (await store().count({ ...ALL, limit: 999 })).value;

beforeAll(async () => {
  await commit(...DAYS.flatMap((day) => (day < 0 ? [next(day)] : [next(day), next(day), next(day)])));
  await count();
}, 120_000);

test("when a summary's range moves, only the index at its edge is counted again", async () => {
  const start = now - 5 * DAY_MS;
  const summarize = async (from: number) => {
    const query = { ...ALL, filter: filterOf(`time >= "${new Date(from).toISOString()}"`) };
    const total = await store().count({ ...query, limit: 99 });
    const facets = await store().facets({ ...query, fields: ["type"], values: 1 });
    return [total.value, facets.value[0]!.values[0]!.count];
  };
  expect(await summarize(start)).toEqual([19, 19]);
  expect(await measure(() => summarize(start + 1))).toMatchObject({ result: [16, 16], uncached: [5] });
});

test("a read refreshes only the indices that were written to", async () => {
  await commit(next(0), next(4));
  const { result, refreshed } = await measure(count);
  expect([result, refreshed]).toEqual([Number(end), [0, 4]]);
  expect((await measure(count)).refreshed).toEqual([]);
});

test("a tail asks only the indices of its offsets, however late an event is", async () => {
  for (const days of [[0], [0, 5], [3]]) {
    const from = end;
    const events = await commit(...days.map(next));
    expect(await measure(() => tail(from))).toMatchObject({
      result: offsetsOf(events),
      searched: days,
      refreshed: days,
    });
  }
  const last = [{ partition: 0, offset: end - 1n }];
  expect(await measure(() => store().areStored("events", last))).toMatchObject({
    result: [true],
    searched: [3],
  });
});

test("a page asks the newest indices, and goes further only while it is not full", async () => {
  const page = (size: number) => measure(() => store().page({ ...ALL, size }));
  expect((await page(2)).searched).toEqual([-1, 0]);
  const today = await store().count({ ...ALL, filter: filterOf("time >= now-1h"), limit: 99 });
  const longer = await page(today.value + 1);
  expect(longer.result.events).toHaveLength(today.value + 1);
  expect(longer.searched).toContain(1);
  expect(longer.searched).not.toContain(5);

  const late = await commit(next(6));
  const filter = filterOf(`id = "${late[0]!.event.id}"`);
  expect(offsetsOf((await store().page({ ...ALL, filter, size: 1 })).events)).toEqual(offsetsOf(late));
});

test("getting an event asks each index once, and then reads its payload", async () => {
  const [event] = (await commit(next(2))) as [StoredEvent];
  const { source, id } = event.event;
  for (const time of [undefined, occurredAt(event)]) {
    expect(await measure(() => store().get({ source, id, time }, ALL_EVENTS))).toMatchObject({
      result: { event, otherTimes: [] },
      queries: DAYS.length + 1,
    });
  }
});

test("what a worker of Weir 0.3.0 commits is found in any index, and later commits are cheap again", async () => {
  const from = end;
  await commit(next(0));
  await tail(from);
  await commitAsOldWorker(next(5));
  await commit(next(0));
  expect(await tail(from)).toEqual([from, from + 1n, from + 2n]);
  await commitAsOldWorker(next(1));
  expect(await count()).toBe(Number(end));

  await commit(next(0));
  expect(await measure(() => tail(end - 1n))).toMatchObject({ searched: [0], refreshed: [0] });
});

test("a tail finds an event that Weir 0.3.0 stores from an offset that had none", async () => {
  const event = next(6);
  const range = { ...event.position, from: end - 1n, to: end };
  await transaction(suite.db, await store().write([{ events: [], logSince: "-infinity", range }]));
  expect(await tail(range.from)).toEqual([]);
  await commitAsOldWorker(event);
  expect(await tail(range.from)).toEqual([range.from]);
});

test("a tail finds an adopted event, although its own offset was never committed", async () => {
  const original = next(4);
  await begin(original);
  await commit({ ...original, position: { ...original.position, partition: 1 } });
  expect(await tail(end - 1n)).toEqual([end - 1n]);
});

test("an index is refreshed for a commit that replaces one which PostgreSQL has lost", async () => {
  const tables = ["committed_offsets", "opensearch_offsets"];
  for (const table of tables)
    await suite.db.pool.query(`create table public.${table} as table events.${table}`);
  await commit(next(0));
  await count();
  for (const table of tables)
    await suite.db.pool.query(
      `delete from events.${table}; insert into events.${table} table public.${table}`,
    );
  await commit(next(0));
  expect(await count()).toBe(Number(end));
});
