create table admin.api_key (
  -- The primary key serves look-ups and pages by id. Servers load the whole table, so the hash needs no index.
  id text collate "C" primary key,
  hash bytea not null,
  scopes text[] not null,
  description text collate "C" not null,
  created_at timestamptz not null default now(),
  expires_at timestamptz,
  last_used_at timestamptz
);
comment on table admin.api_key is 'The bearer tokens of the operator''s own services and people. An expired one stays until it is deleted.';
comment on column admin.api_key.hash is 'The SHA-256 of the secret, which is not stored.';
comment on column admin.api_key.last_used_at is 'Accurate to about a minute. Null if no use has been recorded.';
