import { conjunctsOf } from "#core/filter/conjuncts.ts";
import { createGlob } from "#core/filter/strings.ts";
import { type Filter, type Glob } from "#core/filter/tree.ts";
import { millisSql } from "#postgres/db/encoding/columns.ts";
import { createParameters } from "#postgres/db/encoding/parameters.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";
import { compileFilter } from "#postgres/filter/compile.ts";

import { findRows } from "../../../row-groups/columns.ts";
import { groupsWithin } from "../../../row-groups/listing.ts";
import { bindRange, intersect, merge, overlaps, type TimeRange, timeRangeOf } from "../../../time-range.ts";
import { pendingRows, pendingSegments } from "../../log/segments.ts";
import { candidateTimesOf, withCandidateTimes } from "../planner/candidate-times.ts";
import { estimateRows } from "../planner/estimates.ts";
import { estimateEvents, type PageQuery, rangeOf } from "../planner/plan.ts";
import { storeStatistics } from "../planner/statistics.ts";
import { cacheSubjects, findInCache } from "./cached-subjects.ts";
import { groupingLagsAtMost, MAX_UNGROUPED_OFFSETS } from "./list.ts";

// Finds part of a subject. A group's distinct subjects lie side by side, so PostgreSQL searches them for the glob's text
// many times faster than it scans their rows, and returns only the groups that have it. Groups whose subjects are
// cached are searched in memory instead (cached-subjects.ts).

/** A scan of fewer events is as fast as reading their groups. */
const MIN_EVENTS = 10_000;
/** If the other conditions leave a smaller share of the events, their index is faster. */
const MIN_SHARE = 1 / 50;
/** Each time is one lookup, which costs as much as scanning ten events. So frequent matches are left to a scan. */
const MAX_MATCHING_SHARE = 1 / 50;
/** Matches beyond that share, such as the events of one order. */
const MAX_BURST = 1_000;
const MAX_TIMES = 20_000;
const MAX_GROUPS = 5_000;
/** While grouping is behind, the ungrouped rows are read one by one. Beyond this share of the events, a scan is as fast. */
const MAX_UNGROUPED_SHARE = 1 / 2;
/** Batches double from two groups, which are enough for frequent matches, up to this many. */
const MAX_BATCH_SIZE = 32;

/**
 * Returns the query's filter, with candidate times if it requires a glob on the subject and they make it faster. The
 * result is valid only for this query's order, and within its cursors. Its limit may be Infinity.
 *
 * @throws QueryTimeoutError if the pool's statement timeout is exceeded.
 */
export async function narrowBySubjectIfFaster(
  db: Database,
  query: PageQuery,
  signal?: AbortSignal,
): Promise<Filter | undefined> {
  const { filter, now } = query;
  if (subjectGlobOf(filter) === undefined || query.isOrderedScan) return filter;
  const statistics = await storeStatistics(db);
  const share = estimateEvents(query, statistics) / estimateRows(timeRangeOf(filter, now), statistics);
  const candidates = share * estimateRows(rangeOf(query), statistics);
  // The share is NaN if no events are known.
  if (!(share >= MIN_SHARE && candidates >= MIN_EVENTS)) return filter;
  // Twice as many as should fill the page.
  const narrowed = await narrowBySubject(db, { ...query, limit: (2 * query.limit) / share }, signal);
  const times = candidateTimesOf(narrowed);
  return times !== undefined && times.events < candidates ? narrowed : filter;
}

/**
 * Returns the filter with the times of about the first `limit` events whose subject matches. Undefined if it has no such
 * condition, or the groups cannot serve it.
 */
export async function narrowBySubject(
  db: Database,
  query: PageQuery,
  signal?: AbortSignal,
): Promise<Filter | undefined> {
  const glob = subjectGlobOf(query.filter);
  const listed = glob && (await listWithSubjects(db, glob, query, signal));
  if (glob === undefined || listed === undefined || listed.ungrouped.length > MAX_BURST) return undefined;
  const all = rangeOf(query);
  const isNewestFirst = query.order === "time desc";
  const split = (next: TimeRange): readonly [known: TimeRange, rest: TimeRange] =>
    isNewestFirst
      ? [intersect(all, { ...all, from: next.before }), intersect(all, { ...all, before: next.before })]
      : [intersect(all, { ...all, before: next.from }), intersect(all, { ...all, from: next.from })];
  const { groups } = listed;
  // If the list was cut off, its last group stands for those that are missing.
  const end = Math.min(groups.length, MAX_GROUPS - 1);
  const cached = await findInCache(db, glob.runs, groups, MAX_TIMES, signal);
  let found = listed.ungrouped.map(instant);
  let [done, examined] = [0, 0];
  for (let size = 2; done < end; size = Math.min(2 * size, MAX_BATCH_SIZE)) {
    const [known] = split(groups[done]!);
    if (found.filter((each) => overlaps(each, known)).length >= query.limit) break;
    const batch = groups.slice(done, Math.min(done + size, end));
    const others = await findTimes(
      db,
      glob,
      batch.filter(({ id }) => !cached.has(id)),
      signal,
    );
    const times = others && [...others, ...batch.flatMap(({ id }) => cached.get(id) ?? [])];
    examined += batch.reduce((sum, { events }) => sum + events, 0);
    const max = Math.min(MAX_TIMES, MAX_BURST + examined * MAX_MATCHING_SHARE);
    if (times === undefined || found.length + times.length > max) break;
    found = [...found, ...times.map(instant)];
    done += batch.length;
  }
  if (query.isInteractive)
    cacheSubjects(
      db,
      groups.slice(0, done).filter(({ hasSubjects }) => hasSubjects),
    );
  const [known, rest] = done < groups.length ? split(groups[done]!) : [all, undefined];
  const scanned = merge(groups.slice(0, done).filter(({ hasSubjects }) => !hasSubjects));
  const ranges = merge([...found, ...scanned].map((each) => intersect(each, known)));
  const statistics = await storeStatistics(db);
  const events = scanned.reduce((sum, each) => sum + estimateRows(each, statistics), found.length);
  const times = { ranges: isNewestFirst ? ranges.toReversed() : ranges, events, rest };
  return withCandidateTimes(query.filter!, glob, times);
}

function subjectGlobOf(filter: Filter | undefined): Glob | undefined {
  return (filter ? conjunctsOf(filter) : []).find(
    (each): each is Glob =>
      each.kind === "glob" && each.field.kind === "string" && each.field.name === "subject",
  );
}

function instant(millis: number): TimeRange {
  return { from: millis, before: millis + 1 };
}

interface Group extends TimeRange {
  readonly id: string;
  readonly events: number;
  /** False if a subject was too long. */
  readonly hasSubjects: boolean;
  /** The size of its subjects. */
  readonly bytes: number;
}

/**
 * Lists the groups in the query's order, and the times of the ungrouped matches, from one snapshot. Undefined if grouping
 * lags too far behind.
 */
async function listWithSubjects(
  db: Database,
  glob: Glob,
  query: PageQuery,
  signal: AbortSignal | undefined,
): Promise<{ readonly groups: readonly Group[]; readonly ungrouped: readonly number[] } | undefined> {
  const parameters = createParameters();
  const [first, end] = bindRange(rangeOf(query), parameters);
  const order = query.order === "time desc" ? "before desc" : `"from"`;
  const matches = compileFilter(glob, { parameters, now: query.now });
  const events = estimateRows(rangeOf(query), await storeStatistics(db));
  const maxUngrouped = Math.max(MAX_UNGROUPED_OFFSETS, events * MAX_UNGROUPED_SHARE);
  const text = `
with ${pendingSegments("grouped_offset")}
select (
  select coalesce(json_agg(listed order by ${order}), '[]') from (
    select id, events, subjects is not null as "hasSubjects", coalesce(pg_column_size(subjects), 0) as bytes,
      ${millisSql("first_time")} as "from", ${millisSql("last_time")} + 1 as before
    from ${groupsWithin(first, end)} order by ${order} limit ${MAX_GROUPS}
  ) as listed
) as groups, array(
  select ${millisSql("occurred_at")} from ${pendingRows("occurred_at, subject", "select * from segment", { first, end })}
  where ${matches} limit ${MAX_BURST + 1}
) as ungrouped
where ${groupingLagsAtMost(parameters.bind(maxUngrouped, "float8"))}`;
  const [row] = await read<{ groups: Group[]; ungrouped: number[] }>(db, parameters.statement(text), signal);
  return row;
}

/** The times of the groups' matches, in milliseconds. Undefined if a group is gone, for example after an erasure. */
async function findTimes(
  db: Database,
  { runs }: Glob,
  groups: readonly Group[],
  signal: AbortSignal | undefined,
): Promise<readonly number[] | undefined> {
  const ids = groups.filter(({ hasSubjects }) => hasSubjects).map(({ id }) => id);
  if (ids.length === 0) return [];
  const parameters = createParameters();
  const hasText = runs
    .filter((run) => run !== "")
    .map((run) => `position(${parameters.bind(Buffer.from(run), "bytea")} in subjects) > 0`);
  // Concatenation fetches the subjects from their TOAST table once, instead of for each use.
  const text = `
select ${millisSql("day")} as day, events, case when has_text then subjects end as subjects, case when has_text then times end as times
from (
  select *, ${["true", ...hasText].join(" and ")} as has_text from (
    select day, events, times, subjects || ''::bytea as subjects from events.row_group where id = any(${parameters.bind(ids, "uuid[]")}) offset 0
  ) as fetched offset 0
) as searched`;
  const rows = await read<SearchedGroup>(db, parameters.statement(text), signal);
  if (rows.length < ids.length) return undefined;
  const matches = createGlob(runs);
  const longest = runs.reduce((a, b) => (b.length > a.length ? b : a));
  return rows.flatMap(({ day, events, subjects, times }) => {
    const found = subjects ? findRows(subjects, events, longest, matches) : [];
    return found.map((row) => day + Math.floor(times!.readDoubleLE(8 * row) / 1_000));
  });
}

/** `subjects` and `times` are null unless the subjects have all of the glob's text. */
interface SearchedGroup extends Readonly<Record<"subjects" | "times", Buffer | null>> {
  /** In milliseconds since 1970. */
  readonly day: number;
  readonly events: number;
}
