import { onTestFinished } from "vitest";

import { planAggregation } from "#core/aggregate/query.ts";
import { describeGroup } from "#core/aggregate/result.ts";
import { type StoredEvent } from "#core/event.ts";
import { type RetentionRule } from "#core/retention/rule.ts";
import { periodOfSize } from "#core/store/periods.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { sortedGroups } from "#core/testing/aggregation.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { type EventStore } from "#core/store/store.ts";
import { sessionSettingsOf } from "#event-store/installation.ts";
import { setUpOpenSearch } from "#event-store/opensearch/setup.ts";
import { listIndices } from "#event-store/opensearch/catalog/indices.ts";
import { type Cluster } from "#event-store/opensearch/cluster.ts";
import { createOpenSearchMaintenance, createOpenSearchStore } from "#event-store/opensearch/index.ts";
import { refresh } from "#event-store/opensearch/refresh.ts";
import { search } from "#event-store/opensearch/search/view.ts";
import { createEventStore, createStoreMaintenance } from "#event-store/postgres/index.ts";
import { createGroupSource } from "#event-store/postgres/search/row-groups/source.ts";
import { aggregateGroups } from "#event-store/row-groups/aggregate/aggregate.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { commitBatches } from "#postgres/persist/commit.ts";
import { confirmRule, readRuleInForce } from "#postgres/retention/confirmed-rule.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { describeRetentionOf } from "../../server/retention/where.ts";
import { retentionTask } from "../../workers/retention/task.ts";
import { createTestDatabase, type TestDatabase } from "./database.ts";
import { silentLogger } from "./logger.ts";
import { type EventSketch, openDatabase, sketchEvent } from "./postgres/fixture.ts";

export const HOUR_MS = 3_600_000;
export const DAY_MS = 86_400_000;

/** The start of a month that ended over a month ago. Retention never trusts a clock that is ahead, so the tests' clocks are in the past. */
export const MONTH: number = periodOfSize(Date.now() - 70 * DAY_MS, "month").from;

/** Opens a migrated database that is dropped after the test. */
export async function openTestDatabase(): Promise<Database> {
  const database = await createTestDatabase();
  const db = openDatabase(database.url);
  onTestFinished(async () => {
    await db[Symbol.asyncDispose]();
    await database[Symbol.asyncDispose]();
  });
  return db;
}

/** A new database that is set up for the store on a cluster, or else for PostgreSQL's. */
export async function createStoreDatabase(
  cluster?: Cluster,
): Promise<TestDatabase & { readonly db: Database }> {
  await using stack = new AsyncDisposableStack();
  const { url } = stack.use(await createTestDatabase());
  const db = stack.use(openDatabase(url, { settings: sessionSettingsOf(cluster?.config) }));
  if (cluster !== undefined) await setUpOpenSearch(cluster, db, silentLogger);
  const owned = stack.move();
  return { url, db, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}

/** The store on a cluster, or else PostgreSQL's. */
export function storeOf(db: Database, cluster?: Cluster): EventStore<Tx> {
  return cluster === undefined ? createEventStore(db) : createOpenSearchStore(cluster, db);
}

/** Options for {@link maintain}. */
export interface MaintainOptions {
  /** Default: PostgreSQL keeps the events. */
  readonly cluster?: Cluster | undefined;
  readonly graceMs?: number;
  readonly signal?: AbortSignal;
  /** The rule that an operator has confirmed. Default: the worker's. */
  readonly confirmed?: RetentionRule;
  /** The time on the database's clock. Default: that of the worker's clock. */
  readonly databaseClock?: number;
}

/** Does once what a worker with the maintain role does, with its own settings and its clock. */
export async function maintain(
  db: Database,
  rule: RetentionRule,
  now: number,
  options: MaintainOptions = {},
): Promise<void> {
  const {
    cluster,
    graceMs = 0,
    signal = new AbortController().signal,
    confirmed = rule,
    databaseClock = now,
  } = options;
  await confirmRule(db, confirmed);
  const readRule = (): Promise<RetentionRule> => readRuleInForce(db, rule);
  const readClock = async (): Promise<number> => databaseClock;
  const common = { db, log: silentLogger, telemetry: createTelemetry(silentLogger), readClock };
  const settings = { ...common, readRetention: readRule, timeBehindMs: 0, maxPartitions: 100 };
  const store =
    cluster === undefined
      ? createStoreMaintenance(settings)
      : createOpenSearchMaintenance({ ...settings, cluster });
  const retention = {
    readRule,
    graceMs,
    logMs: async () => Infinity,
    logStarts: async () => ({ topic: "", starts: new Map() }),
  };
  for (const task of [
    ...store.tasks,
    retentionTask({ ...common, store, events: storeOf(db, cluster), retention }),
  ]) {
    signal.throwIfAborted();
    await task.run(new Date(now), signal);
  }
}

/** An event of a test. Its id is also its name in the test's expectations. */
export type Sketch = Omit<Partial<EventSketch>, "time"> & {
  readonly id: string;
  readonly source: string;
  readonly time: number;
  /** It has no time of its own, and is accepted at `time`. */
  readonly isTimeless?: boolean;
};

/** Stores events after those that are there, as the persist role does. Each has the amount 1. */
export function append(db: Database, ...sketches: readonly Sketch[]): Promise<readonly StoredEvent[]> {
  return appendTo(db, createEventStore(db), sketches);
}

/** Like {@link append}, for any store. */
export async function appendTo(
  db: Database,
  store: EventStore<Tx>,
  sketches: readonly Sketch[],
): Promise<readonly StoredEvent[]> {
  const { rows } = await db.pool.query<{ next: string }>(
    "select coalesce(max(high_water), 0) as next from consumer.checkpoint",
  );
  const next = BigInt(rows[0]!.next);
  const events = sketches.map(({ time, isTimeless, ...rest }, index) =>
    sketchEvent({
      offset: next + BigInt(index),
      time: isTimeless ? undefined : new Date(time).toISOString(),
      acceptTime: time,
      data: Buffer.from('{"amount": 1}'),
      ...rest,
    }),
  );
  const claim = await takeOver(db, { group: "persist", topic: "events", partition: 0, owner: "test" });
  const batch = { events, deadLetters: [], skips: [], nextOffset: next + BigInt(events.length) };
  await commitBatches(db, store, [{ claim, batch }]);
  return events;
}

/** Noon on a day of {@link MONTH}. A later day is in the next month. */
export function noonOf(day: number): number {
  return MONTH + (day - 1) * DAY_MS + 12 * HOUR_MS;
}

/** The stored events of the tests, by id, each with the pattern of its short part, or null if it is in none. */
export async function storedEvents(
  db: Database,
  cluster?: Cluster,
): Promise<ReadonlyMap<string, string | null>> {
  if (cluster !== undefined) return listDocuments(db, cluster);
  const { rows } = await db.pool.query<{ id: string; pattern: string | null }>(
    `select event.id, pattern from events.event left join consumer.short_part
      on event.tableoid::regclass::text like 'events.event\\_short\\_' || short_part.id || '\\_%' where source like '/%' order by 1`,
  );
  return new Map(rows.map(({ id, pattern }) => [id, pattern]));
}

/** @throws if two documents have the same id. */
async function listDocuments(db: Database, cluster: Cluster): Promise<ReadonlyMap<string, string | null>> {
  const indices = await listIndices(db.pool);
  await refresh(
    cluster,
    indices.map(({ name }) => name),
  );
  const { hits } = await search<{ _index: string; fields: { id: [string] } }>(
    { cluster, db: db.pool, indices, timeoutMs: 30_000, signal: undefined },
    {
      query: { prefix: { source: "/" } },
      size: 10_000,
      sort: ["id"],
      _source: false,
      docvalue_fields: ["id"],
    },
  );
  const found = new Map<string, string | null>();
  for (const { _index: index, fields } of hits?.hits ?? []) {
    const [id] = fields.id;
    if (found.has(id)) throw new Error(`${id} is stored twice.`);
    found.set(id, indices.find(({ name }) => name === index.replace(/-\w+$/, ""))!.pattern ?? null);
  }
  return found;
}

/** Like {@link sumsFromGroups}, as a store gives them. */
export async function sumsOf(
  store: EventStore<Tx>,
  filter = "",
): Promise<Record<string, [count: number, sum: number]>> {
  for await (const step of store.aggregate(sumQuery(filter)))
    if ("aggregation" in step) return sumsIn(step.aggregation);
  throw new Error("The aggregation has no result.");
}

function sumQuery(filter: string) {
  const plan = planAggregation({ groupBy: ["source"], sum: "data.amount" });
  if (!plan.ok) throw new Error(plan.violations[0].description);
  return { filter: filterOf(filter), now: Date.now(), visibility: ALL_EVENTS, plan: plan.value };
}

/** The number of the matching events of each source, with the sum of their `data.amount`, as the row groups give them. */
export async function sumsFromGroups(
  db: Database,
  filter = "",
): Promise<Record<string, [count: number, sum: number]>> {
  const query = sumQuery(filter);
  const steps = aggregateGroups(createGroupSource(db, query), query);
  let step = await steps.next();
  while (!step.done) step = await steps.next();
  const aggregation = step.value;
  // A worker has just replaced one of the groups.
  if (aggregation === undefined) return sumsFromGroups(db, filter);
  return sumsIn(aggregation);
}

function sumsIn(
  aggregation: Parameters<typeof sortedGroups>[0],
): Record<string, [count: number, sum: number]> {
  return Object.fromEntries(
    sortedGroups(aggregation)
      .map((group) => describeGroup(aggregation, group))
      .map(({ key, count, sum }) => [String(key[0]), [count, Number(sum ?? 0)]]),
  );
}

/** What `weir where` says about the retention of a stored event. */
export function whereSays(db: Database, { source, time }: Omit<Sketch, "id">): Promise<string | undefined> {
  const event = { source, time: BigInt(time) * 1_000n, isStored: true };
  return describeRetentionOf(db, event, new AbortController().signal);
}

/** The ids of the short parts that share a source and a time with an earlier part. */
export async function listOverlaps(db: Database): Promise<number[]> {
  const { rows } = await db.pool.query<{ id: number }>(
    `select later.id from consumer.short_part as earlier join consumer.short_part as later
      on earlier.id < later.id and (earlier.starts, earlier.ends) overlaps (later.starts, later.ends)
      and (earlier.pattern like replace(later.pattern, '*', '%') or later.pattern like replace(earlier.pattern, '*', '%'))`,
  );
  return rows.map(({ id }) => id);
}
