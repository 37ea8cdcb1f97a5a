import { encodeArray } from "../db/encoding/binary-format.ts";
import { IS, IS_DUE } from "../schema/delivery-states.ts";
import { laterOfStartAnd } from "../schema/queue-starts.ts";
import { IS_ISOLATED } from "./gate.ts";
import { IS_BLOCKED } from "./ordering.ts";

/** Which deliveries a read takes from each queue. */
export interface Selection {
  readonly name: string;
  /**
   * Selects deliveries with two more columns, `is_blocked` and `run_index`. The row `queue` has the subscription's `key`, the
   * number to read as `size`, and the position to start from as `time` and `place`.
   */
  readonly sql: string;
  /** The parameters from $5 on. */
  readonly values: readonly unknown[];
}

const dueWhere = (condition: string): string => `
select *, ${IS_BLOCKED} as is_blocked, 0 as run_index from delivery.delivery
where subscription = key and (due_at, position) >= (${laterOfStartAnd("key", "queue.time", "queue.place")}) and ${IS_DUE} and ${condition}
order by due_at, position limit queue.size`;

const DUE_EXCEPT = dueWhere("id not in (select unnest((select $5::int8[])))");
const LISTED =
  "select *, false as is_blocked, 0 as run_index from delivery.delivery where id = any($5::int8[])";

/** The due deliveries apart from these, longest due first. */
export function dueExcept(ids: readonly bigint[]): Selection {
  return { name: "due", sql: DUE_EXCEPT, values: [encodeArray("int8", ids)] };
}

/** These unfinished deliveries, as if their turn had come. */
export function listed(ids: readonly bigint[]): Selection {
  return { name: "listed", sql: LISTED, values: [encodeArray("int8", ids)] };
}

/** The due deliveries that a pull client must get alone. */
export const ISOLATED: Selection = { name: "isolated", sql: dueWhere(IS_ISOLATED), values: [] };

/** The due deliveries that a pull client may get together. */
export const NOT_ISOLATED: Selection = {
  name: "not-isolated",
  sql: dueWhere(`not ${IS_ISOLATED}`),
  values: [],
};

// Selects the first due delivery of each order key, and then its followers. The keys share the read's size equally:
// with a size of 100 and 10 keys, each gets up to 9 followers. A delivery whose last lease expired joins no run,
// and neither does one that is due later. It leaves a gap in run_index, at which `toFollowers` ends the run.
const runsSql = (front: string, length: string): string => `
with front as materialized (${front})
select * from front
union all
select follower.*
from (select order_key, position, suspicion, count(*) over () as keys from front where not is_blocked) as first, lateral (
  select *, false, (row_number() over (order by position rows unbounded preceding))::int from delivery.delivery
  where subscription = key and order_key = first.order_key and not ${IS.finished} and position > first.position
  order by position limit least(${length} - 1, (queue.size - 1) / keys)
) as follower
where first.suspicion is null and follower.suspicion is null and (${IS.parked} or ${IS_DUE})`;

/** Adds the next deliveries of a selection's order keys, numbered from 1 in `run_index`. */
export function withRuns({ name, sql, values }: Selection, maxLength: number): Selection {
  return { name: `${name}-runs`, sql: runsSql(sql, `$${5 + values.length}`), values: [...values, maxLength] };
}
