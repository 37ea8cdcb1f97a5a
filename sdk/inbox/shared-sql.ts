// The SQL of which both SDKs build their statements. sdk/python/src/weir/_inbox/statements.py has the same text, and
// test/sdk/python-sql.slow.test.ts fails if the two differ.

/**
 * Identifies the server, until it restarts or recovers from a crash. A recovery keeps the start time, but resets the statistics.
 * PostgreSQL 14 would read its statistics file in every transaction, so there a recovery goes unnoticed.
 */
export const SERVER = `concat(extract(epoch from pg_postmaster_start_time()), '+',
  case when current_setting('server_version_num')::int >= 150000
  then extract(epoch from pg_stat_get_bgwriter_stat_reset_time()) end)`;

/** A transaction's number, server and process. The number alone can belong to another transaction on another server. */
export const FULL_TRANSACTION_ID: string = `concat_ws('/', txid_current(), ${SERVER}, pg_backend_pid())`;

/** After `weir.mark_handled` has inserted a row, the full id of the transaction or savepoint on which that row depends. */
export const MARKED_IN: string = `concat_ws('/', coalesce(nullif(current_setting('weir.marked_in', true), ''), txid_current()::text), ${SERVER})`;

/**
 * Returns a JSON object with the outcome of each full id in the JSON array $1: "committed", "aborted", "in progress", or null
 * on another server.
 */
export const OUTCOMES: string = `select json_object_agg(id, case when split_part(id, '/', 2) = ${SERVER}
  then txid_status(split_part(id, '/', 1)::bigint) end)::text from json_array_elements_text($1::text::json) as id`;

/** Cancels what the transaction with the full id $1 is running, which frees its locks. A role may do that to its own sessions. */
export const CANCEL: string = `select count(pg_cancel_backend(pid))::text from pg_stat_activity, (select $1::text as id) as given
  where split_part(id, '/', 2) = ${SERVER} and pid::text = split_part(id, '/', 3)
  and backend_xid::text = mod(split_part(id, '/', 1)::bigint, 4294967296)::text`;

/** Whether the session cannot write. A role that is read-only by default can, in a transaction that asks for it. */
export const IS_READ_ONLY = `(pg_is_in_recovery()
  or current_setting('default_transaction_read_only')::bool and current_setting('transaction_read_only')::bool)`;

/**
 * Ends its own session if that is read-only, which it may stay after the database accepts writes again. The server has to
 * end it, because most libraries cannot discard a connection, and a pooler would keep its own.
 */
export const END_IF_READ_ONLY: string = `case when ${IS_READ_ONLY} then pg_terminate_backend(pg_backend_pid()) end`;

/**
 * Makes this transaction's commit wait for the disk, because a crash must not undo work whose delivery has been
 * acknowledged. Every level but "off" waits already. An older installation's `weir.mark_handled` leaves the setting alone.
 */
export const COMMIT_DURABLY = `case when current_setting('synchronous_commit') = 'off'
  then set_config('synchronous_commit', 'on', true) end`;

/** Lowers a timeout for this transaction, unless the application has set a lower one. `ms` is SQL of the type int. */
export function lowerTimeoutSql(setting: string, ms: string | number): string {
  const current = `nullif(extract(epoch from current_setting('${setting}')::interval) * 1000, 0)`;
  return `set_config('${setting}', least(${current}, ${ms})::int::text, true)`;
}

/**
 * Marks events, and returns the positions of the new ones, from 0, as a JSON array. `consumer` is SQL of the type text,
 * and so is `events`, which has a JSON array of identities.
 *
 * PostgreSQL calls a volatile function of the select list in the order of `order by`. So all batches take their locks in the
 * same order, and cannot deadlock.
 */
export function markAllSql(consumer: string, events: string): string {
  return `(
  select coalesce(json_agg(ordinality - 1 order by ordinality) filter (where is_new), '[]') from (
    select ordinality, weir.mark_handled(${consumer}, source, id, time) as is_new
    from rows from (json_to_recordset(${events}::json) as (source text, id text, time timestamptz)) with ordinality
    order by source collate "C", id collate "C", time, ordinality
  ) as marked
)`;
}
