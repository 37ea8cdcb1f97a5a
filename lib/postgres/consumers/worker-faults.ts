import { eq, gt, lt, or, sql } from "../db/drizzle.ts";
import { orm, ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { replaceNul } from "../db/encoding/text.ts";
import { type Fault, workerFaults } from "../schema/tables/status.ts";

export type { Fault };

/** An older report is that of a process that has died. */
const CUTOFF = sql`now() - interval '30 s'`;
const MAX_MESSAGE_LENGTH = 2_000;

/** Replaces a reporter's faults, without waiting for the pool. They count for 30 seconds. */
export async function reportFaults(db: Database, worker: string, found: readonly Fault[]): Promise<void> {
  if (found.length === 0) {
    await orm(db.probes)
      .delete(workerFaults)
      .where(or(eq(workerFaults.worker, worker), lt(workerFaults.reportedAt, CUTOFF)));
    return;
  }
  const faults = found.map(({ message, ...rest }) => ({
    ...rest,
    message: replaceNul(message.slice(0, MAX_MESSAGE_LENGTH).toWellFormed()),
  }));
  await orm(db.probes)
    .insert(workerFaults)
    .values({ worker, faults })
    .onConflictDoUpdate({ target: workerFaults.worker, set: { faults, reportedAt: sql`now()` } });
}

/** The faults of all live servers and workers. */
export async function listFaults(db: Database, signal?: AbortSignal): Promise<readonly Fault[]> {
  const rows = await ormRead(db, signal)
    .select({ faults: workerFaults.faults })
    .from(workerFaults)
    .where(gt(workerFaults.reportedAt, CUTOFF))
    .orderBy(workerFaults.worker);
  return rows.flatMap(({ faults }) => faults);
}
