alter table delivery.worker
  add column started_at timestamptz not null default now(),
  add column key_ids bytea[],
  add column clock_offset_ms double precision not null default 0;
comment on column delivery.worker.started_at is 'When the worker first announced itself.';
comment on column delivery.worker.key_ids is 'The ids of its WEIR_SECRET_KEYS. Encrypted secrets start with such an id. Null for Weir 0.3.';
comment on column delivery.worker.clock_offset_ms is 'How far its clock is ahead of the database''s, or if negative behind. 0 unless that is enough to matter.';

-- Lists the keys that are in use, and the subscriptions of a key, without reading the others. Building it blocks only
-- changes to subscriptions, which storing never makes.
create index subscription_key_id_idx on delivery.subscription (substr(secrets, 1, 8)) where secrets is not null and deleted_at is null;
