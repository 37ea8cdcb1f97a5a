import { encodeArray } from "../db/encoding/binary-format.ts";
import { type Tx } from "../db/tx.ts";
import { LAST_SCHEDULED } from "../subscriptions/backlog.ts";
import { type SubscriptionRow } from "../subscriptions/queue.ts";

// A scheduled delivery holds up the later ones of its order key, whose ages keep growing. While the delay stays the same, they
// are due after it anyway. But one with a shorter delay, or none, can pass the maximum age while it waits.

/** Which deliveries to examine. */
export interface Behind {
  /** Deliveries that would join the queue now, with this delay. */
  readonly newDelayMs?: number | undefined;
  /** Those in the queue: all, or those with the order key of the delivery that has this id. */
  readonly queued?: "all" | bigint | undefined;
  /** Cancelled deliveries to count as if they were back in their places. */
  readonly undone?: readonly bigint[];
}

const MAX_EXAMINED = 100_000;

const SCHEDULED_FOR = `
select date_part('epoch', greatest(${LAST_SCHEDULED},
  (select max(not_before) from delivery.delivery where id = any($2::int8[])), now()) - now()) * 1000 as ms
from delivery.subscription where key = $1`;

const COLUMNS = `order_key, position, not_before, age_from + $3::float8 * interval '1 ms' as expires_at`;

const WILL_EXPIRE = `
select count(*) >= ${MAX_EXAMINED} or bool_or(held_until > greatest(expires_at, now())) as found from (
  select expires_at, max(not_before) over (partition by order_key order by position) as held_until from (
    (select ${COLUMNS} from delivery.delivery
      where subscription = $1 and finished_at is null and order_key is not null
        and ($4::int8 is null or order_key = (select order_key from delivery.delivery where id = $4))
      order by order_key, position limit ${MAX_EXAMINED})
    union all
    select ${COLUMNS} from delivery.delivery where id = any($2::int8[]) and order_key is not null
  ) as queued
) as held`;

/**
 * Whether any of these deliveries can pass the maximum age while it waits behind a scheduled one of its order key. It is
 * also true if there are too many to examine.
 */
export async function mayExpireBehindDelay(
  db: Pick<Tx, "query">,
  { key, ordered, retry: { maxAgeMs } }: Pick<SubscriptionRow, "key" | "ordered" | "retry">,
  { newDelayMs = Infinity, queued, undone = [] }: Behind,
): Promise<boolean> {
  if (!ordered || maxAgeMs === undefined) return false;
  const values = [key, encodeArray("int8", undone)];
  const scheduledMs = (await db.query<{ ms: number }>({ text: SCHEDULED_FOR, values })).rows[0]?.ms ?? 0;
  if (scheduledMs > newDelayMs + maxAgeMs) return true;
  if (scheduledMs === 0 || queued === undefined) return false;
  const { rows } = await db.query<{ found: boolean | null }>({
    text: WILL_EXPIRE,
    values: [...values, maxAgeMs, queued === "all" ? null : queued],
  });
  return rows[0]!.found === true;
}
