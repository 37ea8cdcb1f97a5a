import type { ReceivedEvent } from "../cloudevents/received-event.ts";
import type { Statement } from "../outbox-transaction.ts";
import { identify, markAllSql } from "./marks.ts";

// The statements that the inbox adds to a handler's transaction. Each returns one text, so that a driver's own type parsers
// cannot change its meaning. Each placeholder appears once and in order, because Knex replaces them with question marks.

/** The longest wait for another transaction that has marked the same event. */
export const MARK_WAIT_MS = 2_000;
/** PostgreSQL's largest timeout. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1;

/** The result of {@link beginStatement}. */
export interface Begun {
  readonly transactionId: string;
  readonly processId: string;
  /** The positions of the events that are new. */
  readonly positions: readonly number[];
}

/** SQL: lowers a timeout for this transaction, unless the application has set a lower one. */
const lower = (setting: string, ms: string): string => `set_config('${setting}',
  least(nullif(extract(epoch from current_setting('${setting}')::interval) * 1000, 0), ${ms})::int::text, true)`;

// Each step uses the one before it, which fixes their order. The timeouts free the locks of a process that has frozen.
const BEGIN = `
with given as materialized (
  select $1::text as consumer, $2::text as events, $3::text::int as timeout_ms, current_setting('lock_timeout') as lock_timeout
), limited as materialized (
  select given.*, ${lower("idle_in_transaction_session_timeout", "timeout_ms")} as idle,
    ${lower("statement_timeout", "timeout_ms")} as statement, ${lower("lock_timeout", String(MARK_WAIT_MS))} as lock
  from given
), done as materialized (
  select lock_timeout, ${markAllSql("limited.consumer", "limited.events")} as positions from limited
)
select json_build_object('transactionId', txid_current()::text, 'processId', pg_backend_pid()::text, 'positions', positions,
  'lockTimeout', set_config('lock_timeout', lock_timeout, true))::text as begun
from done`;

/** Sets the transaction's timeouts and marks events, in one round trip. It returns {@link Begun} as JSON. */
export function beginStatement(
  consumer: string,
  events: readonly ReceivedEvent[],
  timeoutMs: number,
): Statement {
  const identities = JSON.stringify(events.map((event) => identify("The inbox", event)));
  return {
    text: BEGIN,
    values: [consumer, identities, String(Math.ceil(Math.min(timeoutMs, MAX_TIMEOUT_MS)))],
  };
}

/** Returns the id of the transaction in which it runs. */
export const TRANSACTION_ID: Statement = { text: "select txid_current()::text as id", values: [] };

/** Returns "open" if it runs in this transaction, and otherwise what has become of that. It fails if the transaction has had an error. */
export function statusStatement(transactionId: string): Statement {
  const text = `select case when txid_current_if_assigned() = id then 'open' else txid_status(id) end as status
    from (select $1::text::bigint as id) as given`;
  return { text, values: [transactionId] };
}

/** Cancels the statement that a transaction is running, which frees its locks. A role may do that to its own connections. */
export function cancelStatement({ processId, transactionId }: Begun): Statement {
  const text = `select count(pg_cancel_backend(pid))::text as count from pg_stat_activity
    where pid = $1::text::int and backend_xid::text::bigint = mod($2::text::bigint, 4294967296)`;
  return { text, values: [processId, transactionId] };
}
