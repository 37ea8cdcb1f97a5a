import { type Database } from "../db/pool.ts";

/** How long a worker may say nothing in the middle of a transaction before it holds nobody up any more, in milliseconds. */
const STALLED_MS = 5_000;
const CHECK_INTERVAL_MS = 1_000;

// No timeout of PostgreSQL's ends a COPY that waits for its client (18.4: neither statement_timeout nor transaction_timeout),
// and keepalive notices after hours that a machine is gone, and never that a process is frozen.
const TERMINATE_STALLED = `
select pg_terminate_backend(holder.pid)
from pg_stat_activity as holder
where holder.datname = current_database() and holder.usename = current_user and holder.application_name like 'weir workers%'
  and holder.state <> 'idle' and holder.wait_event = 'ClientRead' and holder.state_change < now() - $1 * interval '1 ms'
  and exists (
    select from pg_stat_activity as held
    where held.datname = current_database() and held.wait_event_type = 'Lock' and holder.pid = any (pg_blocking_pids(held.pid))
  )`;

/**
 * Waits for what waits for the transactions of workers. One that has fallen silent in the middle of one (frozen, or cut off from
 * the network) would hold its rows for as long as it is: its connection is ended, and nothing of the transaction is written.
 */
export async function terminateStalledSessionsDuring<T>(
  db: Pick<Database, "probes">,
  work: Promise<T>,
): Promise<T> {
  const timer = setInterval(() => {
    // Where it cannot be asked the next time will do, and the work has a bound of its own.
    db.probes
      .query({ name: "silent-workers.end", text: TERMINATE_STALLED, values: [STALLED_MS] })
      .catch(() => {});
  }, CHECK_INTERVAL_MS);
  try {
    return await work;
  } finally {
    clearInterval(timer);
  }
}
