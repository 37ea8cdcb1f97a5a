-- Recoveries, and the leases of the publishers that empty delivery.notice.
create table delivery.recovery (
  id bigint primary key generated always as identity,
  subscription integer not null references delivery.subscription on delete cascade,
  mode text collate "C" not null check (mode in ('FAILED', 'MISSING')),
  state text collate "C" not null default 'RUNNING' check (state in ('RUNNING', 'COMPLETED', 'CANCELLED')),
  since timestamptz not null,
  until timestamptz,
  cursor jsonb,
  planned boolean not null default false,
  retried bigint not null default 0,
  created bigint not null default 0,
  may_repeat bigint not null default 0,
  error text,
  started_by text not null,
  started_at timestamptz not null default now(),
  updated_at timestamptz not null default now(),
  ended_at timestamptz
) with (fillfactor = 50);
comment on column delivery.recovery.cursor is 'How far planning has read.';
comment on column delivery.recovery.planned is 'All its items are written, so queueing can begin.';
-- One running recovery for each subscription. Also how workers find them.
create unique index recovery_running_idx on delivery.recovery (subscription) where state = 'RUNNING';
-- Lists the recoveries of a subscription.
create index recovery_subscription_idx on delivery.recovery (subscription, id);

create table delivery.recovery_item (
  recovery bigint not null references delivery.recovery on delete cascade,
  id bigint not null generated always as identity,
  stored_at timestamptz not null,
  sequence bigint not null,
  occurred_at timestamptz not null,
  data_size integer not null,
  may_repeat boolean not null,
  source text collate "C" not null,
  event_id text collate "C" not null,
  primary key (recovery, stored_at, sequence, id)
) with (autovacuum_vacuum_scale_factor = 0.02);
comment on table delivery.recovery_item is 'What a recovery has still to queue. It is found by event time and queued in the order of the primary key.';
comment on column delivery.recovery_item.sequence is 'The Kafka offset of the event, or the id of the failed delivery.';

create table delivery.publisher (
  kind text collate "C" primary key,
  owner text,
  epoch bigint not null default 0,
  lease_until timestamptz
) with (fillfactor = 10);
comment on table delivery.publisher is 'One lease for each kind of notice, so that they are published in order.';
insert into delivery.publisher (kind) values ('changes'), ('event');
