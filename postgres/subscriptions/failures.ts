import { type Subscription } from "#core/subscriptions/subscription.ts";

import { and, eq, sql } from "../db/drizzle.ts";
import { orm } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { type Tx } from "../db/tx.ts";
import { addSubscriptionEvent } from "./notices.ts";
import { type LockedQueue, withQueue } from "./queue.ts";
import { failureSummaries } from "../schema/tables/deliveries.ts";

// Publishes the events that say that a subscription has a problem or has recovered. Every
// write holds the subscription's queue lock.

const MAX_NOTIFIED_AT_ONCE = 100;

const IS_REPORT_DUE = "unreported > 0 and report_at <= now()";
const HAS_RECOVERED = `announced_at is not null and (
  select failing_since is null and last_success_at > announced_at and state <> 'DISABLED'
  from delivery.queue join delivery.subscription on key = queue.subscription where key = failure_summary.subscription)`;

const DUE = `
select subscription as key from delivery.failure_summary
where (unreported > 0 or announced_at is not null) and (${IS_REPORT_DUE} or ${HAS_RECOVERED})
limit ${MAX_NOTIFIED_AT_ONCE}`;

const TAKE_REPORT = `
update delivery.failure_summary set unreported = 0, report_at = now() + interval '1 h', announced_at = now()
from (select unreported as count from delivery.failure_summary where subscription = $1) as before
where subscription = $1 and ${IS_REPORT_DUE} returning count, unreported_reason as reason`;

const TAKE_RECOVERY = `
update delivery.failure_summary set announced_at = null, circuit_announced = false
where subscription = $1 and ${HAS_RECOVERED}`;

/**
 * Publishes that a subscription was disabled or that its circuit opened. A circuit that opens again before the
 * subscription has recovered is the same problem, and is not published again.
 */
export async function announceProblem(
  tx: Tx,
  { key, id }: Pick<Subscription, "key" | "id">,
  kind: "disabled" | "circuit_opened",
  reason: string,
): Promise<void> {
  const set = { announcedAt: sql`now()`, circuitAnnounced: kind === "circuit_opened" };
  const written = await orm(tx)
    .insert(failureSummaries)
    .values({ subscription: key, ...set })
    .onConflictDoUpdate({
      target: failureSummaries.subscription,
      set,
      setWhere: sql`not (${failureSummaries.circuitAnnounced} and excluded.circuit_announced)`,
    })
    .returning({ key: failureSummaries.subscription });
  if (written.length > 0) await addSubscriptionEvent(tx, { kind, subscription: id, reason });
}

/** Makes the next opening of the circuit a new problem. Call it when an operator closes the circuit. */
export async function forgetOpenedCircuit({ tx, subscription }: LockedQueue): Promise<void> {
  await orm(tx)
    .update(failureSummaries)
    .set({ circuitAnnounced: false })
    .where(and(eq(failureSummaries.subscription, subscription.key), failureSummaries.circuitAnnounced));
}

/** Queues a batch of the delivery_failed and recovered events that are due. Returns whether more may be due. */
export async function announceDue(db: Database): Promise<boolean> {
  const { rows } = await db.pool.query<{ key: number }>({ name: "deliveries.due-reports", text: DUE });
  for (const { key } of rows) await withQueue(db, key, announce);
  return rows.length === MAX_NOTIFIED_AT_ONCE;
}

async function announce({ tx, subscription: { key, id, deletedAt } }: LockedQueue): Promise<void> {
  if (deletedAt !== null) {
    await orm(tx).delete(failureSummaries).where(eq(failureSummaries.subscription, key));
    return;
  }
  const { rows } = await tx.query<{ count: number; reason: string }>({ text: TAKE_REPORT, values: [key] });
  if (rows[0] !== undefined)
    return addSubscriptionEvent(tx, { kind: "delivery_failed", subscription: id, ...rows[0] });
  const { rowCount } = await tx.query({ text: TAKE_RECOVERY, values: [key] });
  if (rowCount === 1)
    await addSubscriptionEvent(tx, {
      kind: "recovered",
      subscription: id,
      reason: "Deliveries succeed again.",
    });
}
