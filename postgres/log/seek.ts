import { type Filter } from "#core/filter/tree.ts";
import { type LogOffsets } from "#core/tail/cursor.ts";

import { encodeArray, encodeTimestamptz } from "../db/binary-format.ts";
import { compileFilter } from "../filter/compile.ts";
import { IS_OF_LOG, logBegins } from "./resets.ts";
import { createParameters } from "../db/parameters.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";

// Halves the offsets of all partitions at once, some forty times at most, with one probe of event_log_idx each time. By stored_at, for
// what stands before a record was accepted before that was stored; its own accept time may be a replayed record's, of long ago.
const STORED_SINCE = `
with recursive search (partition, low, high, log_since) as (
  select place, 0::int8, high, log_since
  from unnest($2::int4[], $3::int8[]) as span (place, high) left join ${logBegins("$1")} as log on log_partition = place
  union all
  select log.partition, case when stored_at < $4::timestamptz then found + 1 else low end,
    case when stored_at < $4::timestamptz then high else middle end, log_since
  from search as log
  cross join lateral (select (low + high) / 2 as middle) as half
  left join lateral (
    select "offset" as found, stored_at from events.event
    where topic = $1 and partition = log.partition and "offset" >= middle and "offset" < high and ${IS_OF_LOG}
    order by "offset" limit 1
  ) as probe on true
  where low < high
)
select partition, max(low) as "offset" from search group by partition`;

/** Rows of each partition that are looked at for the first that was accepted since: by the first statement, and by one at most. */
const PORTION = { first: 250, most: 4_000 };

// The limit is a subquery, so that it is not planned by: PostgreSQL takes the span for short, and would read all of it to sort it.
const ACCEPTED_SINCE = `
select place as partition, first is not null or seen < $6 as found,
  coalesce(first, case when seen < $6 then high else last + 1 end) as "offset"
from unnest($2::int4[], $3::int8[], $4::int8[]) as span (place, low, high)
left join ${logBegins("$1")} as log on log_partition = place
cross join lateral (
  select min("offset") filter (where receive_time >= $5::timestamptz) as first, max("offset") as last, count(*) as seen
  from (
    select "offset", receive_time from events.event
    where topic = $1 and partition = place and "offset" >= low and "offset" < high and ${IS_OF_LOG}
    order by "offset" limit (select $6::int8)
  ) as event
) as portion`;

/** How long the first that was accepted since is looked for, in milliseconds. */
const LOOK_MS = 2_000;

/** Which events are the first since a time. */
export interface Since {
  /** In milliseconds since 1970. */
  readonly time: number;
  /** By how much the clocks of servers and of PostgreSQL differ at most, in milliseconds. */
  readonly skew: number;
  /** The place that they are before. */
  readonly to: LogOffsets;
}

/**
 * For each partition the place of the first event that was accepted at a time or later; where there is none, the end. Never a later
 * one. An earlier one only where very much was stored since that had been accepted before, as when the database was made anew from the log.
 *
 * @throws QueryTimeoutError where PostgreSQL did not answer within the pool's statement timeout.
 */
export async function placesSince(
  db: Database,
  topic: string,
  { time, skew, to }: Since,
  signal?: AbortSignal,
): Promise<LogOffsets> {
  const timestamp = (millis: number): Buffer => encodeTimestamptz(BigInt(Math.floor(millis)) * 1_000n);
  const stored = await read<{ partition: number; offset: string }>(
    db,
    {
      name: "log-places.stored-since",
      text: STORED_SINCE,
      values: [
        topic,
        encodeArray("int4", [...to.keys()]),
        encodeArray("int8", [...to.values()]),
        timestamp(time - skew),
      ],
    },
    signal,
  );
  const places = new Map(stored.map(({ partition, offset }) => [partition, BigInt(offset)]));
  const until = performance.now() + LOOK_MS;
  let portion = PORTION.first;
  let open = [...places.keys()];
  while (open.length > 0 && performance.now() < until) {
    const rows = await read<{ partition: number; offset: string; found: boolean }>(
      db,
      {
        name: "log-places.accepted-since",
        text: ACCEPTED_SINCE,
        values: [
          topic,
          encodeArray("int4", open),
          encodeArray(
            "int8",
            open.map((partition) => places.get(partition)),
          ),
          encodeArray(
            "int8",
            open.map((partition) => to.get(partition)),
          ),
          timestamp(time),
          portion,
        ],
      },
      signal,
    );
    for (const { partition, offset } of rows) places.set(partition, BigInt(offset));
    portion = Math.min(4 * portion, PORTION.most);
    open = rows.filter(({ found }) => !found).map(({ partition }) => partition);
  }
  return places;
}

/** Which events are the newest. */
export interface Newest {
  /** undefined: all. */
  readonly filter: Filter | undefined;
  /** What `now` is in it, in milliseconds since 1970. */
  readonly now: number;
  /** How many. */
  readonly count: number;
  /** The place that they are before. */
  readonly to: LogOffsets;
  /** How many records of each partition are looked at, at most. */
  readonly lookBack: bigint;
}

/**
 * The place from which on there are the newest events that match, so many of them or fewer: those that were accepted last, where one
 * counts as accepted no earlier than those before it on its partition.
 *
 * @throws QueryTimeoutError where PostgreSQL did not answer within the pool's statement timeout.
 */
export async function placesOfNewest(
  db: Database,
  topic: string,
  { filter, now, count, to, lookBack }: Newest,
  signal?: AbortSignal,
): Promise<LogOffsets> {
  const parameters = createParameters();
  const { bind } = parameters;
  const spans = `unnest(${bind(encodeArray("int4", [...to.keys()]), "int4[]")}, ${bind(encodeArray("int8", [...to.values()]), "int8[]")}) as span (place, high)`;
  const matches = filter === undefined ? "true" : `(${compileFilter(filter, { parameters, now })}) is true`;
  // `offset 0`: the rows are walked from the newest on, whatever the filter, until there are enough. By `latest`, what is taken of a
  // partition is its end, and nothing else stands after it.
  const name = bind(topic, "text");
  const text = `
    select partition, min("offset") as "offset" from (
      select partition, "offset", max(receive_time) over (partition by partition order by "offset") as latest from ${spans} left join ${logBegins(name)} as log on log_partition = place
      cross join lateral (
        select partition, "offset", receive_time from (
          select * from events.event
          where topic = ${name} and partition = place and ${IS_OF_LOG} and "offset" < high and "offset" >= high - ${bind(lookBack, "int8")}
          order by "offset" desc offset 0
        ) as event where ${matches} limit ${bind(count, "int8")}
      ) as found
      order by latest desc, partition, "offset" desc limit ${bind(count, "int8")}
    ) as newest group by partition`;
  const rows = await read<{ partition: number; offset: string }>(
    db,
    { text, values: [...parameters.values] },
    signal,
  );
  const places = new Map(to);
  for (const { partition, offset } of rows) places.set(partition, BigInt(offset));
  return places;
}
