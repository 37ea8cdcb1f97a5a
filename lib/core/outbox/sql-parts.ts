/** Quotes text as an SQL literal. It has no question mark, which Knex's `raw` would take for a placeholder. */
export function literal(text: string): string {
  return `E'${text.replaceAll("\\", "\\\\").replaceAll("'", "''").replaceAll("?", "\\077")}'`;
}

/** A function's clause that keeps the caller's objects from replacing PostgreSQL's own. */
export const SAFE_SEARCH_PATH = "set search_path = pg_catalog, pg_temp";

/** The clauses of a function that reads weir.outbox, which goes from empty to large faster than its statistics follow. */
export const INDEX_SCANS_ONLY = "set enable_seqscan = off set enable_bitmapscan = off set jit = off";

/** The longest that a statement of the outbox waits for a lock on the application's tables or rows. */
export const BRIEF_LOCK_TIMEOUT = "200ms";

/** A PL/pgSQL statement that makes changes to the outbox's schema take turns. */
export const ONE_AT_A_TIME = "perform pg_advisory_xact_lock(hashtextextended('weir outbox schema', 0));";

/** An SQL expression that turns `synchronous_commit` on for the transaction if it is off. Every other level waits for the disk. */
export const DURABLE_COMMIT = `case when pg_catalog.current_setting('synchronous_commit') = 'off'
    then pg_catalog.set_config('synchronous_commit', 'on', true) end`;

/** A PL/pgSQL statement that gives a new table to the outbox's owner, whichever role runs the installer. */
export function giveToOutboxOwner(table: string): string {
  return `execute format('alter table ${table} owner to %s',
    (select relowner::regrole from pg_class where oid = 'weir.outbox'::regclass));`;
}

/**
 * Wraps PL/pgSQL statements that lock tables. Writers queue behind a waiting lock request, so each attempt gives up
 * after a moment and releases what it has. Attempts end after the caller's lock_timeout, or else after 30 seconds.
 */
export function withBriefLocks(statements: string): string {
  return `declare
    caller_timeout text := current_setting('lock_timeout');
    deadline timestamptz := clock_timestamp() + coalesce(nullif(caller_timeout, '0'), '30s')::interval;
  begin
    perform set_config('lock_timeout', '${BRIEF_LOCK_TIMEOUT}', true);
    loop
      begin
        ${statements}
        exit;
      exception when lock_not_available or deadlock_detected then
        if clock_timestamp() > deadline then
          raise exception 'Another transaction is using a table that has to be locked, so nothing was changed.'
            using errcode = 'lock_not_available', hint = 'Try again when it has ended. pg_stat_activity lists it.';
        end if;
      end;
      perform pg_sleep(0.2 + random() / 2);
    end loop;
    perform set_config('lock_timeout', caller_timeout, true);
  end;`;
}
