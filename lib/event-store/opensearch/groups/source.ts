import { conjunctsOf } from "#core/filter/conjuncts.ts";
import { restrictFilter } from "#core/filter/restrict.ts";
import { conditionsOf, type Filter } from "#core/filter/tree.ts";
import { type AggregateQuery, type SearchQuery } from "#core/store/search.ts";
import { millisSql } from "#postgres/db/encoding/columns.ts";
import { createParameters } from "#postgres/db/encoding/parameters.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";

import {
  type GroupSource,
  groupsWithin,
  LISTED_COLUMNS,
  LISTED_GROUPS,
  type ListedGroup,
  type Listing,
} from "../../row-groups/listing.ts";
import { comparisonsOf, replaceComparisons } from "../../row-groups/matches/receive-times.ts";
import { bindRange, millisOf, spanOf, type TimeRange, timeRangeOf, withinRange } from "../../time-range.ts";
import { compileFilter } from "../filter/compile.ts";
import { and, not, or, type Query } from "../filter/query.ts";
import { listHits, MAX_HITS } from "../search/hits.ts";
import { boundsOf, exportEvents } from "../search/pages.ts";
import { listView, openView, type Reader, search, selectTimes, toBounds, type View } from "../search/view.ts";
import { rangeSql } from "./stale-times.ts";

/** With more stale ranges than this, searching for each takes longer than one scan of everything. */
const MAX_STALE_RANGES = 4_096;
/** Reading the groups of so few events takes about as long as asking the index. */
const FEW_EVENTS = 1_000_000;
/** Reading one match from its document takes as long as loading and filtering this many events in groups. */
const EVENTS_PER_MATCH = 2_000;
/** A scan of scattered times takes as long as reading this many matches from their documents, however few it finds. */
const MATCHES_PER_SCAN = 256;
/** Counting the matches takes a search too, so it cannot save anything over this many scans. */
const FEW_SCANS = 2;

/** SQL condition on events.row_group: a query may use it. */
const IS_USABLE =
  "replaced_at is null and opensearch_index = any(array(select id from events.opensearch_index where removed_index is null))";

/** Whether the groups of a query's time range should be faster than its matches' documents. Its visibility is in its filter. */
export async function areGroupsFaster(
  reader: Reader,
  db: Database,
  query: SearchQuery,
  signal: AbortSignal | undefined,
): Promise<boolean> {
  const conditions = query.filter === undefined ? [] : conditionsOf(query.filter);
  // The groups have no words.
  if (conditions.some(({ kind }) => kind === "text")) return false;
  const parameters = createParameters();
  const groups = groupsWithin(...bindRange(timeRangeOf(query.filter, query.now), parameters));
  const text = `select coalesce(sum(events), 0)::float8 as events from ${groups} and ${IS_USABLE}`;
  const { events } = (await read<{ events: number }>(db, parameters.statement(text), signal))[0]!;
  if (events <= FEW_EVENTS) return true;
  // An estimate needs no refresh.
  const view = await listView(reader, boundsOf(query), signal);
  return hasEnoughMatches(view, query, Math.ceil(events / EVENTS_PER_MATCH));
}

async function hasEnoughMatches(view: View, { filter, now }: SearchQuery, enough: number): Promise<boolean> {
  const { possible } = compileFilter(filter, now);
  const { hits } = await search(view, { query: possible, track_total_hits: enough, terminate_after: enough });
  return (hits?.total?.value ?? 0) >= enough;
}

/** Reads the row groups and the documents of a query. Unless some times are stale, it rarely needs the cluster. */
export function createGroupSource(
  reader: Reader,
  db: Database,
  query: AggregateQuery & { readonly minEvents: number },
  signal: AbortSignal | undefined,
): GroupSource {
  const visible = { filter: restrictFilter(query.filter, query.visibility), now: query.now };
  return {
    db,
    async list(range) {
      const listing = await listGroups(db, range, signal);
      const times = listing && (await listDifferingTimes(reader, visible, listing, signal));
      return times && { ...listing, times };
    },
    // If the groups lack a field of the filter, they must have every event scanned that meets its other conditions.
    // The index has that field.
    async isOneScanFaster(range, scans) {
      if (scans <= FEW_SCANS) return false;
      const view = await openView(reader, toBounds(range), signal);
      const narrowed = { ...visible, filter: withinRange(visible.filter, range) };
      return !(await hasEnoughMatches(view, narrowed, scans * MATCHES_PER_SCAN));
    },
    scan(ranges) {
      const narrowed = { filter: withinRange(query.filter, spanOf(ranges)), within: selectTimes(ranges) };
      return exportEvents(reader, { ...query, ...narrowed, order: "time desc", after: undefined }, signal);
    },
  };
}

interface Row {
  /** The start of the oldest listed day, or null if the whole range was listed. */
  readonly start: number | null;
  readonly groups: readonly ListedGroup[] | null;
  readonly stale: readonly TimeRange[];
}

/** One statement, so that the groups and the stale times are from the same moment. */
async function listGroups(
  db: Database,
  range: TimeRange,
  signal: AbortSignal | undefined,
): Promise<Omit<Listing, "times"> | undefined> {
  const parameters = createParameters();
  const [first, end] = bindRange(range, parameters);
  const bindMillis = (time: number): string => parameters.bind(Number.isFinite(time) ? time : null, "int8");
  const text = `
with edge as materialized (
  select greatest(${first}, (
    select day from ${groupsWithin(first, end)} and ${IS_USABLE} order by day desc offset ${LISTED_GROUPS} limit 1
  )) as start
)
select case when start > ${first} then ${millisSql("start")} end as start,
  (select json_agg(listed) from (select ${LISTED_COLUMNS} from ${groupsWithin("start", end)} and ${IS_USABLE}) as listed) as groups,
  array(
    select ${rangeSql("span")} from unnest((select range_agg(times) from events.opensearch_stale_time)) as span
    where span && int8range(${bindMillis(range.from)}, ${bindMillis(range.before)}) limit ${MAX_STALE_RANGES + 1}
  ) as stale
from edge, events.opensearch_grouping`;
  const [row] = await read<Row>(db, parameters.statement(text), signal);
  if (row === undefined || row.stale.length > MAX_STALE_RANGES) return undefined;
  const groups = (row.groups ?? []).toSorted((a, b) => b.before - a.before);
  return { from: row.start ?? range.from, before: range.before, groups, staleRanges: row.stale };
}

/** The times of the possible matches whose `time` and `receive_time` are on different sides of a bound. Undefined if they are too many. */
async function listDifferingTimes(
  reader: Reader,
  { filter, now }: SearchQuery,
  range: TimeRange,
  signal: AbortSignal | undefined,
): Promise<readonly number[] | undefined> {
  if (filter === undefined || comparisonsOf(filter).length === 0) return [];
  const select = (each: Filter): Query => compileFilter(each, now).possible;
  const differing = comparisonsOf(filter).flatMap((comparison) => {
    const received = select(comparison);
    const occurred = select(replaceComparisons(comparison));
    return [and(received, not(occurred)), and(occurred, not(received))];
  });
  const otherConditions = conjunctsOf(filter).filter((each) => comparisonsOf(each).length === 0);
  const query = and(selectTimes([range]), or(...differing), ...otherConditions.map(select));
  const hits = await listHits(await openView(reader, toBounds(range), signal), [{ query, size: MAX_HITS }]);
  return hits.length < MAX_HITS ? hits.map(({ occurredAt }) => millisOf(occurredAt)) : undefined;
}
