import type { ReceivedEvent } from "../cloudevents/received-event.ts";
import type { Statement } from "../outbox-transaction.ts";
import { identify } from "./marks.ts";
import {
  CANCEL,
  COMMIT_DURABLY,
  END_IF_READ_ONLY,
  IS_READ_ONLY,
  lowerTimeoutSql,
  markAllSql,
  SERVER,
} from "./shared-sql.ts";

// The statements that the inbox adds to a handler's transaction. Each returns one text, so that a driver's own type parsers
// cannot change its meaning. Each placeholder appears once and in order, because some libraries replace them with question marks.

/** The longest wait for another transaction that has marked the same event. */
export const MARK_WAIT_MS = 2_000;
/** The SQLSTATE of a write in a read-only transaction. */
export const READ_ONLY = "25006";
/** The SQLSTATE with which `weir.mark_handled` refuses an event that another subscription has marked. */
export const NAME_IN_USE = "WR001";
/** PostgreSQL's largest timeout. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1;

/** The result of {@link beginStatement}. */
export interface Begun {
  readonly transactionId: string;
  readonly processId: string;
  /** Identifies the server, until it restarts or recovers from a crash. Another server may use the same transaction id for something else. */
  readonly server: string;
  /** The positions of the events that are new. */
  readonly positions: readonly number[];
}

// Each step uses the one before it, which fixes their order. The timeouts free the locks of a process that has frozen.
const beginSql = (markSql: string): string => `
with given as materialized (
  select $1::text::int as timeout, current_setting('lock_timeout') as lock_timeout,
    set_config('weir.subscriptions', $2::text, true) as subscriptions
), limited as materialized (
  select lock_timeout, ${lowerTimeoutSql("idle_in_transaction_session_timeout", "timeout")} as idle,
    ${lowerTimeoutSql("statement_timeout", "timeout")} as statement, ${lowerTimeoutSql("lock_timeout", MARK_WAIT_MS)} as lock
  from given
), done as materialized (
  select lock_timeout, ${markSql} as positions from limited
)
select json_build_object('transactionId', txid_current()::text, 'processId', pg_backend_pid()::text, 'positions', positions,
  'server', ${SERVER}, 'synchronousCommit', ${COMMIT_DURABLY},
  'lockTimeout', set_config('lock_timeout', lock_timeout, true), 'subscriptions', set_config('weir.subscriptions', '', true))::text as begun
from done`;

const BEGIN_BATCH = beginSql(markAllSql("$3::text", "$4::text"));
/** PostgreSQL plans the statement for every transaction, and one event needs no JSON, sorting or aggregate. */
const BEGIN_ONE = beginSql(`case when weir.mark_handled($3::text, $4::text, $5::text, $6::text::timestamptz)
  then '[0]'::json else '[]' end`);

/**
 * Sets the transaction's timeouts, makes its commit durable and marks events, in one round trip. It returns {@link Begun} as JSON.
 * `subscriptions` has the id of the events' subscription, and then the ids that it replaces.
 */
export function beginStatement(
  consumer: string,
  subscriptions: readonly string[],
  events: readonly ReceivedEvent[],
  timeoutMs: number,
): Statement {
  const timeout = String(Math.ceil(Math.min(timeoutMs, MAX_TIMEOUT_MS)));
  const identities = events.map((event) => identify("The inbox", event));
  const values = [timeout, subscriptions.join(" "), consumer];
  if (identities.length !== 1) return { text: BEGIN_BATCH, values: [...values, JSON.stringify(identities)] };
  const { source, id, time } = identities[0]!;
  return { text: BEGIN_ONE, values: [...values, source, id, time] };
}

/** Returns the id of the transaction in which it runs. */
export const TRANSACTION_ID: Statement = { text: "select txid_current()::text as id", values: [] };

/**
 * Returns "open" if it runs in this transaction, and otherwise what has become of that. It fails if the transaction has had an
 * error. It makes the commit durable again, because the handler may have changed the setting.
 */
export function statusStatement(transactionId: string): Statement {
  const text = `select case when txid_current_if_assigned() = id then 'open' else txid_status(id) end as status,
    ${COMMIT_DURABLY} as synchronous_commit from (select $1::text::bigint as id) as given`;
  return { text, values: [transactionId] };
}

/** The result of {@link inquiryStatement}. */
export interface Inquiry extends Pick<Begun, "server"> {
  readonly isReadOnly: boolean;
  /** Whether the server that answers has committed a transaction with this id. */
  readonly hasCommitted: boolean | null;
}

/** Asks about a transaction whose own connection cannot answer. It returns {@link Inquiry} as JSON. */
export function inquiryStatement({ transactionId }: Begun): Statement {
  // txid_status fails for an id that the server has not reached.
  const text = `select json_build_object('server', ${SERVER}, 'isReadOnly', ${IS_READ_ONLY}, 'hasCommitted',
      case when id < txid_snapshot_xmax(txid_current_snapshot()) then txid_status(id) = 'committed' end)::text as inquiry
    from (select $1::text::bigint as id) as given`;
  return { text, values: [transactionId] };
}

/** Ends the session in which it runs, if that is read-only. */
export const END_READ_ONLY_SESSION: Statement = {
  text: `select (${END_IF_READ_ONLY})::text as ended`,
  values: [],
};

/** Cancels the statement that a transaction is running. */
export function cancelStatement({ transactionId, server, processId }: Begun): Statement {
  return { text: CANCEL, values: [`${transactionId}/${server}/${processId}`] };
}
