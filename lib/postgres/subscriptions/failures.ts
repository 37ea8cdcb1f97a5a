import { and, eq, sql } from "../db/drizzle.ts";
import { orm } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { type Tx } from "../db/tx.ts";
import { type LockedQueue } from "./queue.ts";
import { failureSummaries } from "../schema/tables/deliveries.ts";

// Keeps track of which of a subscription's problems have been announced. Every write holds its queue lock.

const IS_REPORT_DUE = "unreported > 0 and report_at <= now()";
const HAS_RECOVERED = `announced_at is not null and (
  select failing_since is null and last_success_at > announced_at and state <> 'DISABLED'
  from delivery.queue join delivery.subscription on key = queue.subscription where key = failure_summary.subscription)`;

/** SQL: the keys that {@link findUnannounced} returns. */
export const UNANNOUNCED: string = `
select subscription as key from delivery.failure_summary
where (unreported > 0 or announced_at is not null) and (${IS_REPORT_DUE} or ${HAS_RECOVERED})`;

const TAKE_REPORT = `
update delivery.failure_summary set unreported = 0, report_at = now() + $2 * interval '1 ms', announced_at = now()
from (select unreported as count from delivery.failure_summary where subscription = $1) as before
where subscription = $1 and ${IS_REPORT_DUE} returning count, unreported_reason as reason`;

const TAKE_RECOVERY = `
update delivery.failure_summary set announced_at = null, circuit_announced = false
where subscription = $1 and ${HAS_RECOVERED}`;

/**
 * Notes that a problem is being announced. Returns false for an open circuit that is already announced, which
 * needs no second event.
 */
export async function markAnnounced(
  tx: Tx,
  key: number,
  { isCircuit }: { readonly isCircuit: boolean },
): Promise<boolean> {
  const set = { announcedAt: sql`now()`, circuitAnnounced: isCircuit };
  const written = await orm(tx)
    .insert(failureSummaries)
    .values({ subscription: key, ...set })
    .onConflictDoUpdate({
      target: failureSummaries.subscription,
      set,
      setWhere: sql`not (${failureSummaries.circuitAnnounced} and excluded.circuit_announced)`,
    })
    .returning({ key: failureSummaries.subscription });
  return written.length > 0;
}

/** Makes the next opening of the circuit a new problem. Call it when an operator closes the circuit. */
export async function forgetOpenedCircuit({ tx, subscription }: LockedQueue): Promise<void> {
  await orm(tx)
    .update(failureSummaries)
    .set({ circuitAnnounced: false })
    .where(and(eq(failureSummaries.subscription, subscription.key), failureSummaries.circuitAnnounced));
}

/** The keys of subscriptions for which {@link takeUnreported} or {@link takeRecovery} would find something. */
export async function findUnannounced(db: Database, limit: number): Promise<readonly number[]> {
  const { rows } = await db.pool.query<{ key: number }>({
    name: "deliveries.due-reports",
    text: `${UNANNOUNCED} limit $1`,
    values: [limit],
  });
  return rows.map(({ key }) => key);
}

/** Returns and resets the unreported failures if their report is due. The next one is not due for `intervalMs`. */
export async function takeUnreported(
  { tx, subscription }: LockedQueue,
  intervalMs: number,
): Promise<{ readonly count: number; readonly reason: string } | undefined> {
  const { rows } = await tx.query<{ count: number; reason: string }>({
    text: TAKE_REPORT,
    values: [subscription.key, intervalMs],
  });
  return rows[0];
}

/** Ends the announced problem if deliveries have succeeded since. Returns whether it did. */
export async function takeRecovery({ tx, subscription }: LockedQueue): Promise<boolean> {
  const { rowCount } = await tx.query({ text: TAKE_RECOVERY, values: [subscription.key] });
  return rowCount === 1;
}

/** Forgets all of a subscription's failures and problems. */
export async function deleteFailures({ tx, subscription }: LockedQueue): Promise<void> {
  await orm(tx).delete(failureSummaries).where(eq(failureSummaries.subscription, subscription.key));
}
