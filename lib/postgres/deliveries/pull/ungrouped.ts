import { encodeTimestamptz } from "../../db/encoding/binary-format.ts";
import { microsSql } from "../../db/encoding/columns.ts";
import { type Tx } from "../../db/tx.ts";
import { IS_DUE } from "../../schema/delivery-states.ts";
import { laterOfStartAnd } from "../../schema/queue-starts.ts";
import { IS_ISOLATED } from "../gate.ts";
import { FRONT, type QueuePosition } from "../position.ts";

// Finds the deliveries that were created while their subscription had no `fair_by`. They take turns too, but have no group key, so
// only the index of all due deliveries has them. Most are older than the others, and so at the front of the queue. A retry can be
// behind any number of others, though. So each server also moves a cursor along the queue, a bounded step with each pull, and stops
// it at the next such delivery.

/** How far a server has searched a queue for deliveries without a group key. */
export interface UngroupedCursor {
  readonly from: QueuePosition;
  /** When it first reached the end of the queue, in microseconds since 1970. */
  readonly reachedEndAt?: bigint;
}

/** How far the search at the front goes beyond the size of the read. */
const FRONT_ROWS = 100;
const STEP_ROWS = 5_000;
/** A released delivery returns to its old place, which the cursor may have passed. So it starts again this long after it reached the end. */
const RESTART_MICROS = 10_000_000n;

const dueFrom = (key: string, time: string, place: string, limit: string): string => `(
  select id, group_key, suspicion, due_at, position from delivery.delivery
  where subscription = ${key} and (due_at, position) >= (${laterOfStartAnd(key, time, place)}) and ${IS_DUE}
  order by due_at, position limit ${limit}) as due`;

/** SQL for a `Selection` whose position is the cursor: the due deliveries without a group key that meet a condition. */
export function selectUngrouped(condition: string, limit: string): string {
  const firstOf = (due: string): string =>
    `(select id, due_at, position from ${due} where group_key is null and ${condition} limit ${limit})`;
  return `${firstOf(dueFrom("key", "'-infinity'", "0", `queue.size + ${FRONT_ROWS}`))}
    union ${firstOf(dueFrom("key", "queue.time", "queue.place", String(STEP_ROWS)))}`;
}

const STEP = `
select ${microsSql("due_at")} as time, position, group_key is null as "isUngrouped", ${IS_ISOLATED} as "isIsolated"
from (select *, row_number() over (rows unbounded preceding) as number from ${dueFrom("$1", "$2::timestamptz", "$3", String(STEP_ROWS))}) as due
where group_key is null or number = ${STEP_ROWS} limit 1`;

/** Defers a step of the cursor. Once it has run, the returned function gives its result. `now` must not be later than the step. */
export function deferStep(tx: Tx, key: number, cursor: UngroupedCursor): (now: bigint) => Step {
  const { time, position } = cursor.from;
  const result = tx.defer<Stop>({
    name: "pull.ungrouped",
    text: STEP,
    values: [key, encodeTimestamptz(time), position],
  });
  return (now) => moveCursor(cursor, result().rows[0], now);
}

/** The delivery at which a step stopped. */
interface Stop {
  readonly time: string;
  readonly position: string;
  readonly isUngrouped: boolean;
  readonly isIsolated: boolean;
}

/** What a step of the cursor found. */
export interface Step {
  readonly cursor: UngroupedCursor;
  /** It found nothing, but has not reached the end of the queue. */
  readonly isSearching: boolean;
  readonly isAtIsolated: boolean;
}

function moveCursor(cursor: UngroupedCursor, stop: Stop | undefined, now: bigint): Step {
  const { reachedEndAt = now } = cursor;
  const next = stop
    ? { ...cursor, from: { time: BigInt(stop.time), position: BigInt(stop.position) } }
    : { from: { time: now, position: 0n }, reachedEndAt };
  return {
    cursor: now - reachedEndAt > RESTART_MICROS ? { from: FRONT } : next,
    isSearching: stop?.isUngrouped === false,
    isAtIsolated: stop?.isIsolated === true,
  };
}
