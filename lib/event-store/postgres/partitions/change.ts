import { setTimeout as sleep } from "node:timers/promises";

import { isLockTimeout } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";

import { listPartitions, type Partition } from "./catalog.ts";

// Every reader and writer of events queues behind a request for an exclusive lock, even while the request itself only
// waits, as it does for the whole of a pg_dump. So a request gives up after a moment, and the change starts again.

const BRIEF_LOCKS = "set local lock_timeout = 100";
const FIRST_PAUSE_MS = 50;
const PATIENCE_MS = 5_000;

// Nearly every reader of events locks the default partition. PostgreSQL hides the age of another role's transaction.
const LONG_TRANSACTIONS = `
select from pg_locks join pg_stat_activity using (pid)
where database = datid and datname = current_database() and relation = 'events.event_default'::regclass and granted
  and (xact_start < now() - $1::int * interval '1 ms' or not pg_has_role(usesysid, 'usage'))`;

/**
 * Runs `change` in a transaction that excludes other changes to the partitions, and waits only briefly for each lock.
 * After a lock timeout it runs `change` again, in a new transaction.
 *
 * @throws the lock timeout after `patienceMs`, or at once if a long transaction such as a dump is reading the events.
 */
export async function changePartitions<T>(
  db: Database,
  change: (tx: Tx, existing: readonly Partition[]) => Promise<T>,
  patienceMs: number = PATIENCE_MS,
): Promise<T> {
  const work = async (tx: Tx): Promise<T> => {
    await tx.query({ text: `select pg_advisory_xact_lock(hashtext('weir.partitions')); ${BRIEF_LOCKS}` });
    return change(tx, await listPartitions(tx));
  };
  const deadline = performance.now() + patienceMs;
  for (let pauseMs = FIRST_PAUSE_MS; ; pauseMs *= 2) {
    try {
      return await transaction(db, work, { lockTimeoutMs: patienceMs });
    } catch (error) {
      const leftMs = deadline - performance.now();
      if (!isLockTimeout(error) || leftMs <= 0) throw error;
      if ((await db.pool.query(LONG_TRANSACTIONS, [patienceMs])).rows.length > 0) throw error;
      await sleep(Math.min(pauseMs, leftMs));
    }
  }
}

/** Within {@link changePartitions}, lets `work` wait seconds for locks that neither readers nor a dump conflict with. */
export async function waitingLonger<T>(tx: Tx, work: () => Promise<T>): Promise<T> {
  await tx.query({ text: `set local lock_timeout = ${PATIENCE_MS}` });
  const result = await work();
  await tx.query({ text: BRIEF_LOCKS });
  return result;
}

/**
 * Within {@link changePartitions}, keeps every reader and writer of events out until the transaction ends. A query lists the
 * tables before it locks them, so locking only those that change would let it miss rows that move between them.
 */
export async function lockEvents(tx: Tx): Promise<void> {
  await tx.query({ text: "lock table only events.event in access exclusive mode" });
}
