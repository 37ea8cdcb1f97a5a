import { giveToOutboxOwner, INDEX_SCANS_ONLY, SAFE_SEARCH_PATH } from "./sql-parts.ts";
import { ALL_BUCKETS, BUCKETS, OUTBOX_CHANNEL } from "./tables-sql.ts";

/**
 * The setting that tells `weir.claim` the number at which to start in each bucket, as an array. It is not an argument,
 * so that the same call works with schema version 1, which ignores it.
 */
export const POSITIONS_SETTING = "weir.claim_from";

/** How far a repair moves the sequence beyond the highest number in use, so that it cannot undo concurrent calls. */
const REPAIR_MARGIN = 1_000_000;

/** Creates the functions that relays call or are woken by, and the table `weir.highest_seq` unless it exists. */
export const RELAY_FUNCTIONS_SQL: string = `
-- Logical replication copies tables but not sequences, so this row keeps the highest number after its entry is deleted.
if to_regclass('weir.highest_seq') is null then
  create table weir.highest_seq (only_row boolean primary key default true check (only_row), seq bigint not null);
  insert into weir.highest_seq (seq) select last_value from weir.outbox_seq where is_called;
  ${giveToOutboxOwner("weir.highest_seq")}
end if;

create or replace function weir.remember_sequence() returns trigger language plpgsql security definer ${SAFE_SEARCH_PATH}
as $function$
begin
  insert into weir.highest_seq as kept (seq)
  select max(seq) from weir.published having max(seq) > coalesce((select seq from weir.highest_seq), 0)
  on conflict (only_row) do update set seq = greatest(kept.seq, excluded.seq);
  return null;
end
$function$;

-- Locks and returns up to max_rows entries that are due. Whoever holds a bucket's lock is the only one to publish its
-- keys. Call it at READ COMMITTED, so that each bucket is read after its lock is taken.
create or replace function weir.claim(first_bucket integer, max_rows integer)
returns table (
  row_id tid, seq bigint, bucket smallint, key_hash bigint, size integer, failures smallint, id text, source text,
  type text, subject text, occurred_at timestamptz, datacontenttype text, extensions jsonb, data bytea
)
language plpgsql
${INDEX_SCANS_ONLY} set enable_sort = off
as $function$
#variable_conflict use_column
declare
  current_bucket smallint;
  positions bigint[] := nullif(current_setting('${POSITIONS_SETTING}', true), '');
  first_seq bigint;
  claimed integer;
begin
  for step in 0..${BUCKETS - 1} loop
    current_bucket := (first_bucket + step) % ${BUCKETS};
    first_seq := coalesce(positions[current_bucket + 1], 0);
    continue when not exists (select from weir.outbox where bucket = current_bucket and seq >= first_seq);
    continue when not pg_try_advisory_xact_lock('weir.outbox'::regclass::oid::integer, current_bucket);
    return query
      with due as materialized (
        select o.ctid as row_id, o.seq, o.key_hash from weir.outbox o
        where o.bucket = current_bucket and o.seq >= first_seq
          and not exists (select from weir.outbox held where held.key_hash = o.key_hash and held.retry_at > now())
        order by o.seq limit max_rows
      ), locked as materialized (
        select ctid, seq, bucket, key_hash, size, failures, id, source, type, subject, occurred_at, datacontenttype,
          extensions, data
        from weir.outbox where ctid = any (array(select row_id from due))
        for update skip locked
      ), skipped as materialized (
        select seq, key_hash from due where seq not in (select seq from locked)
      )
      -- An entry that another session has locked must not be overtaken.
      select * from locked l where not exists (select from skipped s where s.key_hash = l.key_hash and s.seq < l.seq);
    get diagnostics claimed = row_count;
    max_rows := max_rows - claimed;
    exit when max_rows <= 0;
  end loop;
end
$function$;

create or replace function weir.notify_relays() returns trigger language plpgsql as $function$
begin
  if weir.notifies() then
    perform pg_catalog.pg_notify('${OUTBOX_CHANNEL}', '');
  end if;
  return null;
end
$function$;

-- Moves the sequence ahead if it is behind the entries, as it is after logical replication has copied them.
create or replace function weir.repair_sequence() returns void language plpgsql ${SAFE_SEARCH_PATH} ${INDEX_SCANS_ONLY}
as $function$
declare
  next_seq bigint := (select last_value + is_called::integer from weir.outbox_seq);
  highest bigint := greatest(
    (select max(seq) from weir.outbox where bucket = any (${ALL_BUCKETS}) and seq >= next_seq),
    (select max(seq) from weir.published), (select max(seq) from weir.poisoned), (select seq from weir.highest_seq));
begin
  if highest >= next_seq and pg_try_advisory_xact_lock('weir.outbox_seq'::regclass::oid::integer, 0) then
    perform setval('weir.outbox_seq', highest + ${REPAIR_MARGIN})
    from weir.outbox_seq where highest >= last_value + is_called::integer;
    if found then
      raise warning 'The sequence weir.outbox_seq was behind the entries of the outbox, and has been moved ahead.';
    end if;
  end if;
end
$function$;

-- Fires when a relay reports or has published, so that relays need no rights on the sequence.
create or replace function weir.check_sequence() returns trigger language plpgsql security definer ${SAFE_SEARCH_PATH}
as $function$
begin
  perform weir.repair_sequence();
  return null;
end
$function$;
`;
