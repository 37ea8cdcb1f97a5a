/** How many buckets the partition keys are hashed into, and so the most relays that can publish at once. */
export const BUCKETS = 16;

/** The SQL for an array of every bucket. The primary key of weir.outbox starts with the bucket. */
export const ALL_BUCKETS: string = `'{${Array.from({ length: BUCKETS }, (_, bucket) => bucket).join()}}'::int2[]`;

/** The channel on which a commit that recorded events wakes the relays. */
export const OUTBOX_CHANNEL = "weir_outbox";

/** Creates the tables, which are the same in every schema version. */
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
