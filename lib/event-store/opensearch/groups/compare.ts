import { DAY_SECONDS } from "#core/time-units.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";

import { LOCK_GROUPS } from "../../row-groups/lock.ts";
import { overlaps, type TimeRange } from "../../time-range.ts";
import { type IndexRow, listIndices } from "../catalog/indices.ts";
import { type EndRows, LOG_ENDS, selectPassed, toLogEnds } from "../catalog/passed.ts";
import { type Cluster } from "../cluster.ts";
import { ALL, type Query } from "../filter/query.ts";
import { spanOf } from "../index-ranges.ts";
import { joinPartitions } from "../log/positions.ts";
import { refreshView, searchEach, type View } from "../search/view.ts";
import { deleteGroups } from "./delete.ts";
import { IS_DUE, markStale, rangeSql } from "./stale-times.ts";

// Documents can change without a commit: a worker that has lost its partition can write one late, the cluster can lose some,
// and either database can be restored to before an erasure. The number of a day's events or the size of its payloads shows that.

/** Summing up a whole index can take long. */
const TIMEOUT_MS = 600_000;

/** What a day has. */
export interface DayTotals {
  readonly events: number;
  readonly payloadBytes: number;
}

/** A day of an index whose groups differ from its documents. */
export interface GroupDifference {
  /** The index's alias. */
  readonly index: string;
  readonly day: TimeRange;
  readonly documents: DayTotals;
  readonly groups: DayTotals;
}

/** The result of {@link compareGroups}. */
export interface GroupComparison {
  /** The number of events on the days on which groups and documents agree. */
  readonly agreeingEvents: number;
  readonly differences: readonly GroupDifference[];
}

/** Like {@link compareGroups}, for every index. */
export async function compareAllGroups(
  cluster: Cluster,
  db: Database,
  signal: AbortSignal,
): Promise<GroupComparison> {
  const all: GroupComparison[] = [];
  for (const index of await listIndices(db.pool))
    all.push(await compareGroups(cluster, db.pool, index, signal));
  return {
    agreeingEvents: all.reduce((sum, each) => sum + each.agreeingEvents, 0),
    differences: all.flatMap((each) => each.differences),
  };
}

/** Compares the groups of an index with its documents, day by day. It leaves out the days that are due for a rebuild. */
export async function compareGroups(
  cluster: Cluster,
  db: Pick<Tx, "query">,
  index: IndexRow,
  signal: AbortSignal,
): Promise<GroupComparison> {
  const view = { cluster, db, timeoutMs: TIMEOUT_MS, indices: [index], signal, onlyPrimaries: true };
  try {
    // For an index that nobody writes to, the first comparison is enough, and OpenSearch has its answer cached.
    const all = await compare(view, "all");
    if (all.differences.length === 0) return all;
    const passed = await compare(view, "passed");
    // A whole erasure may have run during a comparison.
    return passed.differences.length === 0 ? passed : await compare(view, "passed");
  } catch (error) {
    const isListed = (await listIndices(db)).some(({ id }) => id === index.id);
    if (isListed) throw error;
    return NOTHING_COMPARED;
  }
}

const NOTHING_COMPARED: GroupComparison = { agreeingEvents: 0, differences: [] };
const EMPTY: DayTotals = { events: 0, payloadBytes: 0 };

const IS_ERASING = "select from admin.erasure where state = 'RUNNING' limit 1";

// Times that only wait for a document have the groups of all that storing has passed, and they may wait forever.
const SNAPSHOT = `
select ${LOG_ENDS} as ends, exists (${IS_ERASING}) as is_erasing,
  array(select ${rangeSql("span")} from unnest((select range_agg(times) from events.opensearch_stale_time where ${IS_DUE})) as span) as stale,
  array(
    select json_build_object('day', extract(epoch from day) / ${DAY_SECONDS}, 'events', sum(events), 'payloadBytes', sum(payload_bytes))
    from events.row_group where opensearch_index = $1 and replaced_at is null group by day
  ) as days
from events.opensearch_grouping where exists (select from events.opensearch_index where id = $1 and removed_index is null)`;

interface Snapshot {
  readonly ends: EndRows;
  readonly is_erasing: boolean;
  readonly stale: readonly TimeRange[];
  readonly days: readonly (DayTotals & { readonly day: number })[];
}

async function compare(view: View, which: "all" | "passed"): Promise<GroupComparison> {
  const index = view.indices[0]!;
  const [snapshot] = (await view.db.query<Snapshot>({ text: SNAPSHOT, values: [index.id] })).rows;
  if (snapshot === undefined) return NOTHING_COMPARED;
  const queries = which === "all" ? [ALL] : joinPartitions(toLogEnds(snapshot.ends).map(selectPassed));
  const documentsByDay = await sumDocuments(await refreshView(view), queries);
  // An erasure changes the documents before it commits their groups.
  const isErasing = snapshot.is_erasing || (await view.db.query({ text: IS_ERASING })).rowCount === 1;
  const groupsByDay = new Map(snapshot.days.map(({ day, ...totals }) => [day, totals]));
  let agreeingEvents = 0;
  const differences: GroupDifference[] = [];
  for (const number of new Set([...documentsByDay.keys(), ...groupsByDay.keys()])) {
    const day = spanOf({ firstDay: number, endDay: number + 1 });
    if (snapshot.stale.some((range) => overlaps(range, day))) continue;
    const documents = documentsByDay.get(number) ?? EMPTY;
    const groups = groupsByDay.get(number) ?? EMPTY;
    const agree =
      documents.events === groups.events && (isErasing || documents.payloadBytes === groups.payloadBytes);
    if (agree) agreeingEvents += groups.events;
    else differences.push({ index: index.name, day, documents, groups });
  }
  return { agreeingEvents, differences };
}

interface DayBucket {
  readonly key: number;
  readonly doc_count: number;
  readonly bytes: { readonly value: number };
}

const BY_DAY = {
  days: {
    histogram: { field: "second", interval: DAY_SECONDS, min_doc_count: 1 },
    aggs: { bytes: { sum: { field: "data_size" } } },
  },
};

/** The totals of the documents that some disjoint queries select, by the number of their day. */
async function sumDocuments(view: View, queries: readonly Query[]): Promise<ReadonlyMap<number, DayTotals>> {
  // The timeout replaces the cluster's default, which may be too short for a large index.
  const searches = queries.map((query) => ({ query, aggs: BY_DAY, timeout: `${TIMEOUT_MS}ms` }));
  const results = await searchEach<never, { days: { buckets: readonly DayBucket[] } }>(view, searches);
  const totals = new Map<number, DayTotals>();
  for (const bucket of results.flatMap(({ aggregations }) => aggregations?.days.buckets ?? [])) {
    const day = bucket.key / DAY_SECONDS;
    const { events, payloadBytes } = totals.get(day) ?? EMPTY;
    totals.set(day, { events: events + bucket.doc_count, payloadBytes: payloadBytes + bucket.bytes.value });
  }
  return totals;
}

/** Deletes the groups of a day, which may have erased values, and has them rebuilt. */
export function discardDay(db: Database, day: TimeRange): Promise<void> {
  return transaction(db, async (tx) => {
    await tx.query({ text: LOCK_GROUPS });
    await deleteGroups(tx, "opensearch_index is not null and day = to_timestamp($1::int8 / 1000)", [
      day.from,
    ]);
    await markStale(tx, [day]);
  });
}
