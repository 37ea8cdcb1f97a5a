import { type StoredEvent } from "#core/event.ts";
import {
  type AggregateQuery,
  type AggregateStep,
  type Cursor,
  type CursorsQuery,
  EXPORT_BATCH,
  type SearchQuery,
} from "#core/store/search.ts";
import { encodeArray } from "#postgres/db/encoding/binary-format.ts";
import { createParameters } from "#postgres/db/encoding/parameters.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";
import { compileFilter } from "#postgres/filter/compile.ts";
import { type Budget, tryWithin } from "#runtime/budget.ts";

import { aggregate } from "../../row-groups/aggregate/aggregate.ts";
import { timeRangeOf } from "../../time-range.ts";
import { EVENT_COLUMNS, type EventRow, toStoredEvent } from "../event-row.ts";
import { estimateRows } from "./planner/estimates.ts";
import { PAGE_INDEX_PREDICATE } from "./planner/page-index.ts";
import { estimateEvents } from "./planner/plan.ts";
import { storeStatistics } from "./planner/statistics.ts";
import { estimateSaving, fewMatchesAmong, MATCH_COSTS } from "./row-groups/costs.ts";
import { createGroupSource } from "./row-groups/source.ts";
import { selectAll } from "./sql.ts";

/** An estimate below this share of the events may be only the planner's guess for a value without statistics. */
const MIN_KNOWN_SHARE = 1 / 400;
/** If the index takes longer than this to find a few matches, a scan would be slow too. */
const MAX_PROBE_MS = 500;

/** Implements `EventSearch.aggregate`, for a query that has its visibility in its filter. */
export async function* aggregateEvents(
  db: Database,
  query: AggregateQuery,
  budget: Budget | undefined,
  signal?: AbortSignal,
): AsyncGenerator<AggregateStep> {
  const method = (await areGroupsFaster(db, query, signal)) ? "groups" : "scan";
  yield* aggregate(createGroupSource(db, query, { budget, signal }), query, method, signal);
}

/** Whether reading the groups of the query's time range should be faster than scanning its matches. */
async function areGroupsFaster(
  db: Database,
  query: SearchQuery,
  signal: AbortSignal | undefined,
): Promise<boolean> {
  const statistics = await storeStatistics(db);
  if (estimateSaving(query, MATCH_COSTS.scanned, statistics) < 0) return false;
  const events = estimateRows(timeRangeOf(query.filter, query.now), statistics);
  if (estimateEvents(query, statistics) >= events * MIN_KNOWN_SHARE) return true;
  // The statistics cannot tell a rare value from one that hardly occurs, so the index is asked.
  const few = fewMatchesAmong(events);
  const parameters = createParameters();
  const text = `${selectAll("1", query, statistics, parameters)} offset ${parameters.bind(few, "int8")} limit 1`;
  const beyondFew = await tryWithin(MAX_PROBE_MS, signal, (limited) =>
    read(db, parameters.statement(text), limited),
  );
  return beyondFew === undefined || beyondFew.length > 0;
}

/** Implements `EventSearch.eventsAt`, for a query that has its visibility in its filter. */
export async function* eventsAt(
  db: Database,
  { filter, now, cursors }: CursorsQuery,
  signal?: AbortSignal,
): AsyncGenerator<readonly StoredEvent[]> {
  for (let done = 0; done < cursors.length;) {
    const batch = cursors.slice(done, done + EXPORT_BATCH.events);
    const parameters = createParameters();
    const { bind } = parameters;
    const column = <K extends keyof Cursor>(key: K): Cursor[K][] => batch.map((cursor) => cursor[key]);
    const times = bind(encodeArray("timestamptz", column("occurredAt")), "timestamptz[]");
    const partitions = bind(encodeArray("int4", column("partition")), "int4[]");
    const offsets = bind(encodeArray("int8", column("offset")), "int8[]");
    const text = `
select ${EVENT_COLUMNS}, n, total from (
  select *, sum(data_size::int8) over (order by n) as total,
    sum(data_size::int8) over (order by n groups between unbounded preceding and 1 preceding) as earlier
  from unnest(${times}, ${partitions}, ${offsets}) with ordinality as wanted (at_time, at_partition, at_offset, n)
  cross join lateral (
    select * from events.event
    where ${PAGE_INDEX_PREDICATE} and occurred_at = at_time and partition = at_partition and "offset" = at_offset offset 0
  ) as event
  where ${filter ? `(${compileFilter(filter, { parameters, now })}) is true` : "true"}
) as running where coalesce(earlier, 0) < ${EXPORT_BATCH.bytes} order by n`;
    const rows = await read<EventRow & Record<"n" | "total", string>>(db, parameters.statement(text), signal);
    const last = rows.at(-1);
    done += last !== undefined && Number(last.total) >= EXPORT_BATCH.bytes ? Number(last.n) : batch.length;
    yield rows.map(toStoredEvent);
  }
}
