import { type Database } from "../db/pool.ts";

/** How long a worker may stay silent in a transaction that blocks others. */
const STALLED_MS = 5_000;
const CHECK_INTERVAL_MS = 1_000;

// As of PostgreSQL 18.4, neither statement_timeout nor transaction_timeout ends a COPY that is waiting for its client.
// TCP keepalive takes hours to detect a lost machine, and never detects a frozen process.
const TERMINATE_STALLED = `
select pg_terminate_backend(blocker.pid)
from pg_stat_activity as blocker
where blocker.datname = current_database() and blocker.usename = current_user and blocker.application_name like 'weir workers%'
  and blocker.state <> 'idle' and blocker.wait_event = 'ClientRead' and blocker.state_change < now() - $1 * interval '1 ms'
  and exists (
    select from pg_stat_activity as waiter
    where waiter.datname = current_database() and waiter.wait_event_type = 'Lock' and blocker.pid = any (pg_blocking_pids(waiter.pid))
  )`;

/**
 * Awaits `work`, which may be blocked by workers' transactions. A worker that is frozen or cut off from the network
 * would hold its locks indefinitely, so its session is terminated, which rolls its transaction back.
 */
export async function terminateStalledSessionsDuring<T>(
  db: Pick<Database, "probes">,
  work: Promise<T>,
): Promise<T> {
  const timer = setInterval(() => {
    // A failed check is repeated on the next tick, and `work` has its own timeout.
    db.probes
      .query({ name: "stalled-sessions.terminate", text: TERMINATE_STALLED, values: [STALLED_MS] })
      .catch(() => {});
  }, CHECK_INTERVAL_MS);
  try {
    return await work;
  } finally {
    clearInterval(timer);
  }
}
