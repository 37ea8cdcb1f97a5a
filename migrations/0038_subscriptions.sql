-- Subscriptions and their deliveries. No table here has a foreign key: fan-out runs in the transaction that stores
-- events, and must not wait for a lock on a subscription's row.
create schema delivery;

create table delivery.subscription (
  key integer primary key generated always as identity,
  uid uuid not null default gen_random_uuid(),
  id text collate "C" not null,
  revision integer not null default 1,
  description text not null,
  filter text not null,
  ordered boolean not null,
  retry jsonb not null,
  destination jsonb not null,
  secrets bytea,
  state text collate "C" not null default 'ACTIVE' check (state in ('ACTIVE', 'PAUSED', 'DISABLED')),
  disabled_reason text,
  disabled_at timestamptz,
  created_at timestamptz not null default now(),
  updated_at timestamptz not null default now(),
  deleted_at timestamptz
);
comment on column delivery.subscription.secrets is 'Signing keys and header values, encrypted with WEIR_SECRET_KEYS.';
comment on column delivery.subscription.deleted_at is 'A deleted subscription keeps its row until its last delivery is removed.';
-- Finds a subscription by name.
create unique index subscription_id_idx on delivery.subscription (id) where deleted_at is null;

create table delivery.subscription_list (
  singleton boolean primary key default true check (singleton),
  version uuid not null default gen_random_uuid()
);
comment on table delivery.subscription_list is 'Workers cache the filters under this version. It is random, so a restored database cannot repeat it.';
insert into delivery.subscription_list default values;

create table delivery.queue (
  subscription integer primary key,
  owner text,
  epoch bigint not null default 0,
  lease_until timestamptz,
  circuit jsonb,
  lane text collate "C" not null default 'FAST',
  failing_since timestamptz,
  last_success_at timestamptz,
  purged_until timestamptz
) with (fillfactor = 50);
comment on table delivery.queue is 'The lease and health of each subscription. Every change to an existing delivery locks this row first.';
comment on column delivery.queue.purged_until is 'When the newest event whose delivery record has been removed was stored.';

create sequence delivery.position;

create table delivery.delivery (
  id bigint primary key generated always as identity,
  position bigint not null default nextval('delivery.position'),
  occurred_at timestamptz not null,
  stored_at timestamptz not null default now(),
  created_at timestamptz not null default now(),
  queued_at timestamptz not null default now(),
  due_at timestamptz default now(),
  leased_at timestamptz,
  finished_at timestamptz,
  order_key bigint,
  event_hash uuid not null,
  coalesce_key uuid,
  subscription integer not null,
  data_size integer not null,
  attempt_count integer not null default 0,
  schedule_start integer not null default 0,
  state text collate "C" not null default 'PENDING',
  failure_reason text collate "C",
  source text collate "C" not null,
  event_id text collate "C" not null
) with (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 10000);
comment on column delivery.delivery.position is 'The order within the queue. A manual retry assigns a new one.';
comment on column delivery.delivery.due_at is 'The next attempt, or the end of a pull lease. Null if finished, or waiting for an earlier delivery with the same order_key.';
comment on column delivery.delivery.event_hash is 'A hash of source and event_id, which together may be too long for an index entry.';
comment on column delivery.delivery.order_key is 'A hash of the partition key, if the subscription is ordered.';
comment on column delivery.delivery.coalesce_key is 'A hash of source and subject, if the subscription coalesces.';
-- One delivery for each event and subscription. Also serves journeys and event retention.
create unique index delivery_event_idx on delivery.delivery (occurred_at, event_hash, subscription);
-- Serves listing, backlog counts, expiry and retention.
create index delivery_state_idx on delivery.delivery (subscription, state, created_at, id);
-- The remaining indexes hold only unfinished deliveries: what is due, what is next for a key, and pull leases.
create index delivery_due_idx on delivery.delivery (subscription, due_at, position) where due_at is not null;
create index delivery_order_idx on delivery.delivery (subscription, order_key, position)
  where finished_at is null and order_key is not null;
create index delivery_coalesce_idx on delivery.delivery (subscription, coalesce_key, stored_at, id)
  where finished_at is null and coalesce_key is not null;
create index delivery_leased_idx on delivery.delivery (subscription, due_at) where leased_at is not null;

create table delivery.attempt (
  delivery bigint not null,
  time timestamptz not null,
  duration_ms double precision not null,
  http_status smallint,
  probe boolean not null,
  outcome text collate "C" not null,
  response_preview text,
  error text,
  primary key (delivery, time)
);

create table delivery.notice (
  kind text collate "C" not null,
  id bigint not null generated always as identity,
  created_at timestamptz not null default now(),
  body text not null,
  primary key (kind, id)
) with (autovacuum_vacuum_scale_factor = 0.02);
comment on table delivery.notice is 'An outbox: committed changes that are still to be published to Kafka.';
-- Rows live for milliseconds, so compressing them would be wasted work.
alter table delivery.notice alter column body set storage external;

create table delivery.worker (
  name text collate "C" primary key,
  alive_until timestamptz not null
) with (fillfactor = 50);
comment on table delivery.worker is 'The workers that have the deliver role.';

-- Whoever changes the list of subscriptions takes this lock exclusively. So a transaction that stores events either
-- commits before the change does, or sees it.
create function delivery.lock_subscription_list() returns uuid language plpgsql as $$
begin
  perform pg_advisory_xact_lock_shared(hashtext('weir.subscriptions'));
  return (select version from delivery.subscription_list);
end $$;

-- Weir 0.1 stores events without creating deliveries. It does not increment `batches`, which is how it is recognised.
alter table consumer.checkpoint add column batches bigint not null default 0;

create function delivery.reject_old_worker() returns trigger language plpgsql security definer set search_path = '' as $$
begin
  perform delivery.lock_subscription_list();
  if exists (select from delivery.subscription where deleted_at is null) then
    raise object_not_in_prerequisite_state using
      message = 'This worker is too old to create deliveries, and subscriptions exist. Upgrade it. The events wait in Kafka.';
  end if;
  return new;
end $$;

create trigger reject_old_worker before update of records on consumer.checkpoint for each row
  when (new.records > old.records and new.batches = old.batches) execute function delivery.reject_old_worker();
