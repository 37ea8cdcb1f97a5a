import { encodeArray } from "../db/encoding/binary-format.ts";
import { type Tx } from "../db/tx.ts";
import { IS, unindexed } from "../schema/delivery-states.ts";
import { type SubscriptionRow } from "../subscriptions/queue.ts";

/** What an undo cannot put right. */
export interface UndoEffects {
  /** How many of its deliveries have passed the maximum age. */
  readonly tooOld: number;
  /** How many of the others have an order key whose later delivery has been sent. */
  readonly overtaken: number;
  /** `overtaken` may be too low, because there are too many later deliveries to look at, or some are no longer kept. */
  readonly isTruncated: boolean;
  /** A later delivery of one of their order keys is still in the queue, and may be on its way. */
  readonly isRacing: boolean;
}

/**
 * The most deliveries that are read to count `overtaken`. They must be scanned, because no index has the order keys of
 * finished ones.
 */
const MAX_EXAMINED = 100_000;

// A catch-up creates its deliveries after some of those that they go ahead of, but `queued_at` is when it started. A failed
// attempt counts as sent, because the receiver may have acted on it. A delivery that is still leased has had its turn.
const EFFECTS = `
with undone as materialized (
  select order_key, position, stored_at, least(created_at, queued_at) as placed_at,
    age_from < now() - $3::float8 * interval '1 ms' as is_too_old
  from delivery.delivery where id = any($2::int8[]) and ${unindexed(IS.finished)}
), later as materialized (
  select found.* from unnest(array['DELIVERED', 'FAILED', 'RETRYING', 'PENDING', 'CANCELLED']) as wanted (state), lateral (
    select order_key, position, attempt_count > 0 or ${IS.leased} as is_sent,
      not ${IS.finished} and (not_before > now()) is not true as is_ready
    from delivery.delivery
    where subscription = $1 and state = wanted.state and created_at >= (select min(placed_at) from undone where order_key is not null)
    order by created_at limit ${MAX_EXAMINED}
  ) as found limit ${MAX_EXAMINED}
)
select (select count(*)::int from undone where is_too_old) as "tooOld",
  (select count(*) from later) = ${MAX_EXAMINED} or exists (
    select from undone, delivery.queue where subscription = $1 and order_key is not null and stored_at <= purged_until) as "isTruncated",
  count(*) filter (where position < last_sent)::int as overtaken, count(*) filter (where position < last_ready) > 0 as "isRacing"
from (
  select *, max(position) filter (where is_sent) over same_key as last_sent, max(position) filter (where is_ready) over same_key as last_ready
  from (
    select *, false as is_undone from later
    union all
    select order_key, position, false, false, true from undone where is_too_old is not true
  ) as mixed window same_key as (partition by order_key)
) as compared where order_key is not null and is_undone`;

/** Looks at what would become of these cancelled deliveries if they were brought back now. */
export async function findUndoEffects(
  db: Pick<Tx, "query">,
  { key, retry }: SubscriptionRow,
  ids: readonly bigint[],
): Promise<UndoEffects> {
  const { rows } = await db.query<UndoEffects>({
    text: EFFECTS,
    values: [key, encodeArray("int8", ids), retry.maxAgeMs],
  });
  return rows[0]!;
}
