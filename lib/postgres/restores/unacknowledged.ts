import { type Database } from "../db/pool.ts";

// A restore takes an event log in PostgreSQL back to the backup. Only an operator knows when every producer has sent its
// later events again, and that is often long after the hold has ended.

const IS_UNACKNOWLEDGED = "resend_since is not null and acknowledged_at is null";

/** Whether a restore has taken the event log back, and no operator has acknowledged the loss since. */
export async function hasUnacknowledgedRestore(db: Database): Promise<boolean> {
  const { rowCount } = await db.pool.query(`select from admin.restore where ${IS_UNACKNOWLEDGED} limit 1`);
  return rowCount === 1;
}

/** Acknowledges the losses of all restores, and returns whether there was one that had not been acknowledged. */
export async function acknowledgeRestores(db: Database): Promise<boolean> {
  const { rowCount } = await db.pool.query(
    `update admin.restore set acknowledged_at = now() where ${IS_UNACKNOWLEDGED}`,
  );
  return rowCount !== 0;
}
