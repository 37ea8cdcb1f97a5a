// During a long-running transaction, the indexes of unfinished deliveries keep the finished ones, and a read from the front of a queue
// walks over all of them. A busy queue then gets a start, in delivery.queue_start, and these conditions skip what is before it.
// They never change a result, because no unfinished delivery is before the start. ../deliveries/starts.ts explains why.
//
// Every argument and result is SQL. `key` is a subscription's key, and must not be a column of the table that is being searched.

/** A column of a queue's start. Null if it has none. */
export function startOf(key: string, column: string): string {
  return `(select ${column} from delivery.queue_start where queue_start.subscription = ${key} order by version desc limit 1)`;
}

/** No delivery of the queue is due before this time. */
export function dueFrom(key: string): string {
  return `coalesce(${startOf(key, "due_from")}, '-infinity')`;
}

/** No unfinished delivery of the queue has joined the backlog before this time. */
export function backlogFrom(key: string): string {
  return `coalesce(${startOf(key, "backlog_from")}, '-infinity')`;
}

/** No unfinished delivery of the ordered queue has a lower position. */
export function positionFrom(key: string): string {
  return `coalesce(${startOf(key, "position_from")}, ${-Number.MAX_SAFE_INTEGER})`;
}

/** The later of a `QueuePosition` and the queue's start, as two columns to compare with `due_at` and `position`. */
export function laterOfStartAnd(key: string, time: string, place: string): string {
  return `greatest(${time}, ${startOf(key, "due_from - interval '1 microsecond'")}), ${place}`;
}

/**
 * The recursive query `queue_range`. Its rows divide an index on `subscription` and `due_at` into the parts that remain without
 * what is before the starts. If no queue has a start, one range covers everything.
 */
export const QUEUE_RANGES: string = `queue_range (first_key, first_due_at, end_key) as (
  select ${2 ** 31 - 1}, timestamptz 'infinity', 0
  union all
  select coalesce(subscription, 0), coalesce(due_from, '-infinity'), first_key from queue_range left join lateral (
    select subscription, due_from from delivery.queue_start where subscription < first_key order by subscription desc, version desc limit 1
  ) as previous on true where first_key > 0
)`;

/** Whether a delivery is in the row `queue_range`. */
export const IS_IN_RANGE = "(subscription, due_at) >= (first_key, first_due_at) and subscription < end_key";
