create table admin.viewer_key (
  -- The primary key serves authentication.
  id uuid primary key default gen_random_uuid(),
  tenant text collate "C" not null references admin.tenant on delete cascade,
  secret bytea not null,
  created_at timestamptz not null default now()
);
comment on table admin.viewer_key is 'The keys that sign viewer tokens, which are not stored. A key is valid for three hours. Creating one removes some older ones.';

-- Serves the look-up of a tenant's current key, and revocation.
create index viewer_key_tenant_idx on admin.viewer_key (tenant);
-- Serves the removal of expired keys.
create index viewer_key_age_idx on admin.viewer_key (created_at);
