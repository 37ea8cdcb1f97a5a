import pg from "pg";

import { withTimeout } from "./connection.ts";

// After a silent network cut, PostgreSQL keeps each session with its slot and its locks. TCP's own timeouts end them only
// if no proxy answers for the client. So the server ends idle sessions, and live connections ping it.
//
// No timeout of the server ends a session that is receiving a COPY or sending rows, or one on PostgreSQL 16 that waits for
// the rest of a statement's messages. Live connections terminate those. Even if dead sessions fill every slot, some are
// idle, such as each process's listener, so a new connection gets in.

/** How long a session may wait for its client before it counts as dead. */
export const SILENCE_LIMIT_MS = 40_000;
/** A ping is at most half the limit after the last answer, so a client learns that it has lost a lock before others get it. */
const PING_TIMEOUT_MS = 15_000;

/** The settings with which the server ends a session whose client is gone. Its connection needs {@link watchSession}. */
export const SILENCE_SETTINGS = {
  idle_session_timeout: String(SILENCE_LIMIT_MS),
  idle_in_transaction_session_timeout: String(SILENCE_LIMIT_MS),
  tcp_user_timeout: String(SILENCE_LIMIT_MS),
  tcp_keepalives_idle: "20",
  tcp_keepalives_interval: "5",
  tcp_keepalives_count: "4",
} as const;

/**
 * Lists the sessions that wait for their client where no timeout applies, and terminates those that were listed last time too.
 * Once is not enough, because a long statement of a healthy client also waits for moments. It has no parameters, so that
 * it is one message and cannot stall itself.
 */
const sweepSql = (limitMs: number, suspects: readonly string[]): string => `
select id, case when id = any (${pg.escapeLiteral(`{${suspects.join()}}`)}) then pg_catalog.pg_terminate_backend(pid) end
from pg_catalog.pg_stat_activity, concat(pid, '@', extract(epoch from state_change)) as id
where datname = current_database() and usename = current_user and application_name like 'weir %'
  and wait_event_type = 'Client' and state_change < now() - interval '${limitMs} ms'
  and (state = 'active' or wait_event = 'ClientWrite' or application_name = 'weir connecting')`;

/** The last sweep of each database, by URL. The process's connections take turns, since any may be the only one alive. */
const sweeps = new Map<string, { time: number; suspects: readonly string[] }>();

/**
 * Until the connection ends, keeps its session from timing out, closes it if the server stops answering, and uses it to end
 * Weir's dead sessions. It sends statements only while the connection is idle and outside a transaction.
 *
 * @param limitMs the session's `idle_session_timeout`.
 */
export function watchSession(base: pg.ClientBase, url: string, limitMs: number = SILENCE_LIMIT_MS): void {
  // pg's type declarations omit the property.
  const client = base as pg.Client & { readonly readyForQuery: boolean };
  const intervalMs = limitMs / 4;
  const sweep = sweeps.getOrInsert(url, { time: performance.now(), suspects: [] });
  let answerTime = performance.now();
  const ask = (text: string): Promise<pg.QueryResult<{ id: string }>> =>
    client.query(withTimeout(text, PING_TIMEOUT_MS));

  async function check(): Promise<void> {
    if (!client.readyForQuery || client.getTransactionStatus() !== "I") return;
    const now = performance.now();
    try {
      if (now - sweep.time >= intervalMs) {
        sweep.time = now;
        sweep.suspects = (await ask(sweepSql(limitMs, sweep.suspects))).rows.map(({ id }) => id);
      } else if (now - answerTime >= 1.5 * intervalMs) await ask("");
    } catch (error) {
      if (!(error instanceof pg.DatabaseError)) client.connection.stream.destroy();
    }
  }

  const timer = setInterval(() => void check(), intervalMs / 2).unref();
  client.once("end", () => clearInterval(timer));
  client.on("drain", () => {
    answerTime = performance.now();
    // The timer might never find a busy connection idle.
    if (answerTime - sweep.time >= 1.5 * intervalMs) void check();
  });
}

/** Applies {@link SILENCE_SETTINGS} and {@link watchSession} to a connection that has a backend to itself. */
export async function guardSession(client: pg.ClientBase, url: string): Promise<void> {
  const statements = Object.entries(SILENCE_SETTINGS).map(([name, value]) => `set ${name} = ${value}`);
  await client.query(statements.join("; "));
  watchSession(client, url);
}
