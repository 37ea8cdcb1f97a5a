create table admin.source (
  key bigint generated always as identity primary key,
  -- The unique index serves look-ups and pages by id. Servers load the whole table.
  id text collate "C" not null unique,
  description text collate "C" not null,
  scheme jsonb not null,
  locations jsonb not null,
  tenant text collate "C",
  secrets bytea not null,
  old_secret_expires_at timestamptz,
  revision integer not null default 1,
  created_at timestamptz not null default now(),
  updated_at timestamptz not null default now(),
  accepted_count bigint not null default 0,
  rejected_counts jsonb not null default '{}',
  last_accepted_at timestamptz,
  last_handshake_at timestamptz
);
comment on table admin.source is 'The URLs at which providers'' webhooks become events.';
comment on column admin.source.key is 'Tells a source from an earlier one with the same id.';
comment on column admin.source.locations is 'Where a custom or token source finds an event''s id, type and subject.';
comment on column admin.source.secrets is 'The secret, and after a rotation the previous one, encrypted with WEIR_SECRET_KEYS.';
comment on column admin.source.revision is 'Counts updates and rotations.';
comment on column admin.source.rejected_counts is 'The number of rejected requests, by reason.';

create table admin.source_rejection (
  source bigint not null references admin.source on delete cascade,
  id bigint generated always as identity,
  rejected_at timestamptz not null,
  reason text collate "C" not null,
  delivery_id text collate "C" not null,
  likely_cause text collate "C" not null,
  verified boolean not null,
  -- Serves a source's latest rejections, and the removal of its oldest.
  primary key (source, id)
);
comment on table admin.source_rejection is 'Each source''s latest rejected requests, without their bodies.';
comment on column admin.source_rejection.verified is 'The signature was valid. Such rows have their own limit, so that others cannot push them out.';
