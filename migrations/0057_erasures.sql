create table admin.erasure (
  id bigint generated always as identity primary key,
  state text collate "C" not null default 'RUNNING' check (state in ('RUNNING', 'COMPLETED', 'CANCELLED')),
  phase text collate "C" not null default 'STORING',
  filter text,
  reason text not null,
  end_offsets jsonb,
  cursor jsonb,
  is_last_pass boolean not null default false,
  last_item bigint not null default 0,
  erased_item bigint not null default 0,
  counts jsonb not null default '{}',
  outboxes text[] not null,
  unreached_outboxes text[] not null default '{}',
  waiting_for text,
  error text,
  events_expire_at timestamptz,
  dead_letters_expire_at timestamptz,
  started_by text not null,
  started_at timestamptz not null,
  updated_at timestamptz not null default now(),
  erased_at timestamptz,
  ended_at timestamptz,
  owner text,
  epoch bigint not null default 0,
  lease_until timestamptz
) with (fillfactor = 50);
comment on table admin.erasure is 'Each request to erase events, and its progress.';
comment on column admin.erasure.filter is 'Null once the erasure has ended, and for one that applies an exported list.';
comment on column admin.erasure.end_offsets is 'The end of each partition of the events topic, which storing must pass.';
comment on column admin.erasure.is_last_pass is 'Storing had passed the end offsets when this search began.';
comment on column admin.erasure.last_item is 'The id of its last row in admin.erased_item. Those above erased_item are still to be erased.';
comment on column admin.erasure.outboxes is 'The ids of the outboxes that the server knew.';
comment on column admin.erasure.erased_at is 'When it last erased something. Servers then drop the events that they have cached.';
-- Finds the erasures that have work left.
create index erasure_open_idx on admin.erasure (id) where state = 'RUNNING' or erased_item < last_item;
-- Finds the latest erased_at.
create index erasure_erased_idx on admin.erasure (erased_at);

create table admin.erased_item (
  -- The primary key serves the export.
  id bigint generated always as identity primary key,
  erasure bigint not null,
  time timestamptz not null,
  erased_at timestamptz not null,
  name_hash uuid not null,
  is_timeless boolean not null,
  name text collate "C" not null,
  erased_by text not null
);
comment on table admin.erased_item is 'The events and dead letters that were erased. One can be listed more than once. Rows are kept forever.';
comment on column admin.erased_item.time is 'The event''s occurred_at, or the dead letter''s record_time.';
comment on column admin.erased_item.name_hash is 'The start of the SHA-256 of the name, which can be too long for an index.';
-- Finds an item by name, for storing and for journeys.
create index erased_item_name_idx on admin.erased_item (name_hash);
-- Finds the latest time. Storing looks up no event that is later.
create index erased_item_time_idx on admin.erased_item (time);
-- Finds the items that an erasure has still to erase.
create index erased_item_erasure_idx on admin.erased_item (erasure, id);
