create table admin.tenant (
  -- The primary key serves look-ups and pages by id.
  id text collate "C" primary key,
  display_name text collate "C" not null default '',
  limits jsonb not null default '{}'
);
comment on table admin.tenant is 'Each tenant that has had a token or has been updated. Events and subscriptions need no row here.';
comment on column admin.tenant.limits is 'The limits that are set for this tenant. For the others, the defaults apply.';

create table admin.tenant_token (
  id bigint generated always as identity,
  tenant text collate "C" not null references admin.tenant on delete cascade,
  hash bytea not null,
  read_only boolean not null,
  description text collate "C" not null,
  created_at timestamptz not null,
  expires_at timestamptz not null,
  -- Serves look-ups by name, and pages of a tenant's tokens.
  primary key (tenant, id)
);
comment on table admin.tenant_token is 'The bearer tokens of tenants. Creating one removes some that expired a week ago.';
comment on column admin.tenant_token.hash is 'The SHA-256 of the secret, which is not stored.';

-- Serves authentication.
create unique index tenant_token_hash_idx on admin.tenant_token (hash);
-- Serves the removal of expired tokens.
create index tenant_token_expiry_idx on admin.tenant_token (expires_at);
