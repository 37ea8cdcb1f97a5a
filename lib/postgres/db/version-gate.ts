import { setTimeout as sleep } from "node:timers/promises";
import type pg from "pg";

import { queryRow } from "./sessions/connection.ts";

// Every pooled session holds a shared advisory lock whose key is its process's feature level. Any role can read pg_locks,
// and the lock ends with the session. Weir 0.3 and older take none, which is level 0 whatever version they report.

/** The oldest release that may run beside this code. The migrations record the same in migration.minimum_version. */
export const MINIMUM = { version: "0.14.0", level: 34 } as const;

/** This code's feature level. Processes are compared by it, so each minor release has a higher one. */
export const FEATURE_LEVEL = 35;

const LOCK_CLASS = "pg_catalog.hashtext('weir.feature_level')";

/**
 * The statement with which a session shows its level: to other sessions by the lock, and to the triggers that it fires by
 * the setting `weir.feature_level`. It must precede the session's `application_name`.
 */
export const SHOW_FEATURE_LEVEL: string = `select pg_catalog.pg_advisory_lock_shared(${LOCK_CLASS}, ${FEATURE_LEVEL}),
  pg_catalog.set_config('weir.feature_level', '${FEATURE_LEVEL}', false)`;

const TIMEOUT_MS = 5_000;
const RECHECK_DELAYS_MS = [10, 50, 100];

// A running server or worker queries its database every few seconds, so it always has a session. The helpers of a
// parallel query have their leader's name, but not its lock.
const findBelow = (level: number): string => `
select array(
  select format('a %s%s (backend pid %s)', kind, ' at ' || host(client_addr), min(pid))
  from pg_stat_activity, substring(application_name from '^weir (server|worker)') as kind
  where datname = current_database() and kind is not null and leader_pid is null and pid not in (
    select pid from pg_locks
    where locktype = 'advisory' and classid = ${LOCK_CLASS}::oid and objsubid = 2 and objid::int8 >= ${level} and pid is not null)
  group by kind, client_addr order by kind, client_addr
) as processes`;

/**
 * Names the servers and workers of older releases that are connected to this database. An example is "a worker at 10.0.0.7
 * (backend pid 4711)". Those of one kind and address count as one. Call it outside a transaction.
 */
export function findOlderProcesses(db: Pick<pg.ClientBase, "query">): Promise<readonly string[]> {
  return findProcesses(db, findBelow(FEATURE_LEVEL));
}

/** If servers or workers below the minimum version are connected, a sentence that names them. */
export async function describeUnsupportedProcesses(
  db: Pick<pg.ClientBase, "query">,
): Promise<string | undefined> {
  const found = await findProcesses(db, findBelow(MINIMUM.level));
  if (found.length === 0) return undefined;
  return `A version of Weir before ${MINIMUM.version} is running: ${listProcesses(found)}.`;
}

/** Like {@link findOlderProcesses}, but names all servers and workers. */
export function findRunningProcesses(db: Pick<pg.ClientBase, "query">): Promise<readonly string[]> {
  return findProcesses(db, findBelow(Number.MAX_SAFE_INTEGER));
}

async function findProcesses(db: Pick<pg.ClientBase, "query">, text: string): Promise<readonly string[]> {
  const look = async () => (await queryRow<{ processes: string[] }>(db, text, TIMEOUT_MS)).processes;
  // A session that is just ending has lost its lock and is still listed, and on a busy machine stays so for a moment.
  for (const delayMs of RECHECK_DELAYS_MS) {
    if ((await look()).length === 0) return [];
    await sleep(delayMs);
  }
  return look();
}

/** Lists processes in a message. A long list is shortened to its first two and a count. */
export function listProcesses(processes: readonly string[]): string {
  return processes.length <= 3
    ? processes.join(", ")
    : `${processes.slice(0, 2).join(", ")} and ${processes.length - 2} more`;
}
