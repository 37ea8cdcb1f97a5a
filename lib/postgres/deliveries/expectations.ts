import { type OverdueReason } from "#core/expectations/follow-ups.ts";

import { type Database } from "../db/pool.ts";
import { IS_HELD } from "../restores/hold.ts";
import { firstDueOf } from "../schema/delivery-lookups.ts";
import { CHANGE, unindexed } from "../schema/delivery-states.ts";
import { EXPECTS_FOLLOW_UPS } from "../schema/destination.ts";
import { overdueAmongFirst } from "../subscriptions/overdue.ts";
import { type LockedQueue } from "../subscriptions/queue.ts";
import { mayBeSilentAt } from "../subscriptions/silence.ts";
import { type EventSource, readDue } from "./due.ts";
import { type DueDelivery } from "./gate.ts";
import { FRONT } from "./position.ts";
import { applyUpdates } from "./transitions.ts";

// The queue of a subscription with `expect`. A worker takes the deliveries that are due, looks for their follow-ups without holding
// the queue's lock, and records what it has found.

const BATCH = 1_000;
/** Weir looks again for an overdue delivery's follow-up after this long, and so does another worker if this one dies while it looks. */
const MIN_RECHECK_MS = 30_000;
/** The wait grows by this much for each overdue delivery, so that many of them cause no more searches than a few. */
const RECHECK_MS_EACH = 180;
/** This makes the longest wait an hour. */
const MAX_COUNTED = 20_000;

/** An active subscription that needs a look. */
export interface DueExpectation {
  readonly key: number;
  readonly mayBeSilent: boolean;
  readonly hasDueDeliveries: boolean;
}

const CUTOFF = "(now() - $1::float8 * interval '1 ms')";
const LIST_DUE = `
select * from (
  select key, ${mayBeSilentAt(CUTOFF)} as "mayBeSilent",
    (${EXPECTS_FOLLOW_UPS} and ${firstDueOf("key")} < ${CUTOFF}) is true as "hasDueDeliveries"
  from delivery.subscription
  where tenant is null and deleted_at is null and state = 'ACTIVE' and (expect_every_ms is not null or ${EXPECTS_FOLLOW_UPS})
    and not ${IS_HELD} offset 0
) as expecting where "mayBeSilent" or "hasDueDeliveries"`;

/** Lists the expectations with a deadline that passed over `ageMs` ago. There are none during the hold after a restore. */
export async function listDueExpectations(db: Database, ageMs: number): Promise<readonly DueExpectation[]> {
  const statement = { name: "expectations.list-due", text: LIST_DUE, values: [ageMs] };
  return (await db.pool.query<DueExpectation>(statement)).rows;
}

const LOOK_AGAIN = CHANGE.lookAgain(
  `array(select id from delivery.delivery where id = any($1::int8[]) and ${unindexed("subscription = $2")})`,
  "now() + $3::float8 * interval '1 ms'",
  "$4::text",
);

function lookAgain(
  { tx, subscription }: LockedQueue,
  deliveries: readonly DueDelivery[],
  afterMs: number,
  reason: OverdueReason | null,
): void {
  if (deliveries.length === 0) return;
  tx.defer({ text: LOOK_AGAIN, values: [deliveries.map(({ id }) => id), subscription.key, afterMs, reason] });
}

/** Deliveries whose follow-ups this worker is to look for. */
export interface TakenDeliveries {
  readonly deliveries: readonly DueDelivery[];
  /** More can probably be taken at once. */
  readonly hasMore: boolean;
}

/**
 * Takes a batch of the due deliveries, and keeps other workers from them for a while.
 *
 * @param storedUntil every event that was accepted before this time is stored, in milliseconds since 1970. A delivery with a later
 * deadline is left, and so is one that was queued later, because its follow-up may be just behind it in the log.
 */
export async function takeDue(
  locked: LockedQueue,
  store: EventSource,
  storedUntil: number,
): Promise<TakenDeliveries> {
  const request = { key: locked.subscription.key, limit: BATCH, from: FRONT, skip: [] };
  const { ready, undeliverable, nextDueMs } = (await readDue(locked.tx, store, [request]))[0]!;
  await applyUpdates(locked, undeliverable);
  // The age of a delayed delivery starts when its delay ends.
  const deliveries = ready.filter(
    ({ ageFrom, storedAt }) => Math.max(ageFrom, Number(storedAt / 1_000n)) < storedUntil,
  );
  lookAgain(locked, deliveries, MIN_RECHECK_MS, null);
  return { deliveries, hasMore: nextDueMs === 0 && deliveries.length === ready.length };
}

const COUNT_OVERDUE = `
select (select count(*)::int4 from ${overdueAmongFirst(MAX_COUNTED)}) as count from delivery.subscription where key = $1`;

/** Finishes the deliveries that have a follow-up, and makes the others overdue. */
export async function recordFollowUps(
  locked: LockedQueue,
  deliveries: readonly DueDelivery[],
  whyOverdue: (delivery: DueDelivery) => OverdueReason | undefined,
): Promise<void> {
  const byReason = Map.groupBy(deliveries, whyOverdue);
  const followed = byReason.get(undefined) ?? [];
  await applyUpdates(
    locked,
    followed.map((delivery) => ({ delivery, transition: { state: "DELIVERED", attemptCount: 0 } })),
  );
  if (followed.length === deliveries.length) return;
  const { rows } = await locked.tx.query<{ count: number }>({
    text: COUNT_OVERDUE,
    values: [locked.subscription.key],
  });
  const afterMs = Math.max(MIN_RECHECK_MS, rows[0]!.count * RECHECK_MS_EACH);
  for (const [reason, overdue] of byReason)
    if (reason !== undefined) lookAgain(locked, overdue, afterMs, reason);
}
