/** How many buckets the partition keys are hashed into, and so the most relays that can publish at once. */
export const BUCKETS = 16;

/** The channel on which a commit that recorded events wakes the relays. */
export const OUTBOX_CHANNEL = "weir_outbox";

/** Creates the tables of schema version 1. */
export const TABLES_SQL: string = `
-- The default cache of 1 is required: with a larger one, a later transaction could get a lower number.
create sequence weir.outbox_seq;

-- Pending entries. An entry moves to another table when it is published or poisoned, so this one stays small.
create table weir.outbox (
  seq bigint not null,
  key_hash bigint not null,
  recorded_at timestamptz not null,
  occurred_at timestamptz not null,
  id_hash integer not null,
  size integer not null,
  bucket smallint not null,
  failures smallint not null default 0,
  id text not null,
  source text not null,
  type text not null,
  subject text,
  datacontenttype text,
  extensions jsonb,
  data bytea,
  last_error text
) with (
  autovacuum_vacuum_scale_factor = 0.02,
  -- Truncating takes an exclusive lock, which would stall the application's transactions.
  vacuum_truncate = false
);

create table weir.poisoned (like weir.outbox, poisoned_at timestamptz not null, primary key (seq));
create index on weir.poisoned (id_hash);

create table weir.published (
  like weir.outbox,
  published_at timestamptz not null,
  kafka_topic text not null,
  kafka_partition integer not null,
  kafka_offset bigint not null,
  primary key (seq)
);
create index on weir.published (id_hash);
create index on weir.published (published_at);

-- Until retry_at, a failed entry holds back every entry with its partition key.
alter table weir.outbox add column retry_at timestamptz, add primary key (bucket, seq);
create index on weir.outbox (id_hash);
create index on weir.outbox (key_hash) where retry_at is not null;

-- The latest report of each worker that relays this outbox.
create table weir.relays (worker text primary key, seen_at timestamptz not null, error text);
`;

/** Creates the functions that relays call or are woken by. */
export const RELAY_FUNCTIONS_SQL: string = `
-- Locks and returns up to max_rows entries that are due. Whoever holds a bucket's lock is the only one to publish its
-- keys. Call it at READ COMMITTED, so that each bucket is read after its lock is taken.
create or replace function weir.claim(first_bucket integer, max_rows integer)
returns table (
  row_id tid, seq bigint, bucket smallint, key_hash bigint, size integer, failures smallint, id text, source text,
  type text, subject text, occurred_at timestamptz, datacontenttype text, extensions jsonb, data bytea
)
language plpgsql
-- The table goes from empty to large faster than its statistics follow.
set enable_seqscan = off set enable_bitmapscan = off set enable_sort = off set jit = off
as $function$
#variable_conflict use_column
declare
  current_bucket smallint;
  claimed integer;
begin
  for step in 0..${BUCKETS - 1} loop
    current_bucket := (first_bucket + step) % ${BUCKETS};
    continue when not exists (select from weir.outbox where bucket = current_bucket);
    continue when not pg_try_advisory_xact_lock('weir.outbox'::regclass::oid::integer, current_bucket);
    return query
      with due as materialized (
        select o.ctid as row_id, o.seq, o.key_hash from weir.outbox o
        where o.bucket = current_bucket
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
  perform pg_catalog.pg_notify('${OUTBOX_CHANNEL}', '');
  return null;
end
$function$;

-- Turns NOTIFY on or off. Without it, commits do not queue for PostgreSQL's notification lock, and relays only poll.
create or replace function weir.set_notify(enabled boolean) returns void language plpgsql strict as $function$
begin
  if enabled then
    alter table weir.outbox enable trigger notify_relays;
  else
    alter table weir.outbox disable trigger notify_relays;
  end if;
end
$function$;
`;
