import { EXPIRED } from "#core/deliveries/delivery.ts";
import { MAX_EXTRA_ATTEMPTS } from "#core/deliveries/isolation.ts";

import { microsSql } from "../../db/encoding/columns.ts";
import { CHANGE } from "../../schema/delivery-states.ts";
import { type LockedQueue } from "../../subscriptions/queue.ts";
import { type EventSource, readDue, RECHECK_MS } from "../due.ts";
import { expireTooOld } from "../expiry.ts";
import { type DueDelivery, IS_ISOLATED } from "../gate.ts";
import { parkBlocked } from "../ordering.ts";
import { FRONT } from "../position.ts";
import { applyUpdates } from "../transitions.ts";
import { coalesce } from "./coalescing.ts";
import { expireLeases, type PullLease } from "./leases.ts";

export interface Pulled {
  readonly leased: readonly (DueDelivery & PullLease)[];
  /** The time until more may be due, if anything is scheduled. 0 means that the queue was not read to its end. */
  readonly nextDueMs: number | undefined;
}

/** Limits how long one pull holds the queue lock while it parks and coalesces. */
const MAX_ROUNDS = 10;
/** An isolated delivery may hang, so the next one waits for it for one lease, and for this long at most. */
const MAX_ISOLATION_MS = 30_000;

// The wait has no such limit during the last extra attempt, which another delivery's crash would fail for good.
const CHECK_LEASES = `
select min(due_at) <= statement_timestamp() as "hasExpired",
  date_part('epoch', max(least(due_at, case when attempt_count - schedule_start < $2 then leased_at + $3::float8 * interval '1 ms' end))
    filter (where ${IS_ISOLATED}) - statement_timestamp()) * 1000 as "isolationMs"
from delivery.delivery where subscription = $1 and leased_at is not null`;

const LEASE = `
with leased as (${CHANGE.lease("$1::int8[]", "$2")})
select ${microsSql("statement_timestamp()")} as time`;

/** Leases up to `maxCount` due deliveries, or a single isolated one. The subscription must be an active pull subscription. */
export async function pull(
  locked: LockedQueue,
  store: EventSource,
  maxCount: number,
  leaseMs: number,
): Promise<Pulled> {
  const { tx } = locked;
  const { key, retry } = locked.subscription;
  const checked = await tx.query<{ hasExpired: boolean | null; isolationMs: number | null }>({
    name: "deliveries.check-leases",
    text: CHECK_LEASES,
    values: [key, retry.delaysMs.length + MAX_EXTRA_ATTEMPTS, Math.min(leaseMs, MAX_ISOLATION_MS)],
  });
  const { hasExpired, isolationMs } = checked.rows[0]!;
  if (hasExpired) await expireLeases(locked, store);
  const isIsolating = isolationMs !== null && isolationMs > 0;
  const request = { key, limit: maxCount, from: FRONT, skip: [] };
  for (let round = 1; ; round += 1) {
    const batch = (await readDue(tx, store, [request], isIsolating ? "not-isolated" : "due"))[0]!;
    const { orphans, blockedFrom } = batch;
    await applyUpdates(locked, orphans);
    if (blockedFrom !== undefined) await parkBlocked(tx, [{ key, from: blockedFrom }]);
    const { ready, ended } = await coalesce(locked, store, batch.ready);
    const hasChanged = orphans.length > 0 || blockedFrom !== undefined || ended > 0;
    // Those that are left out may yet be replaced, by a delivery that waits for a cancellation.
    const nextDueMs = hasChanged ? 0 : ready.length < batch.ready.length ? RECHECK_MS : batch.nextDueMs;
    if (hasChanged && round < MAX_ROUNDS) {
      // Otherwise a client that pulls a few at a time might never get past those that keep expiring.
      if (orphans.some(({ transition }) => transition.failureReason === EXPIRED.failureReason))
        await expireTooOld(locked, store);
      continue;
    }
    if (ready.length === 0)
      return {
        leased: [],
        nextDueMs: isIsolating ? Math.min(nextDueMs ?? Infinity, isolationMs) : nextDueMs,
      };
    const chosen = ready[0]!.isIsolated ? ready.slice(0, 1) : ready.filter(({ isIsolated }) => !isIsolated);
    const { rows } = await tx.query<{ time: string }>({
      name: "deliveries.lease",
      text: LEASE,
      values: [chosen.map(({ id }) => id), leaseMs],
    });
    const leasedAt = BigInt(rows[0]!.time);
    return {
      leased: chosen.map((delivery) => ({ ...delivery, leasedAt })),
      nextDueMs: chosen.length < ready.length ? 0 : nextDueMs,
    };
  }
}
