-- no transaction
-- Finds the oldest entries of a tenant's calls that changed nothing.
create index concurrently if not exists audit_entry_unchanged_idx
  on admin.audit_entry (unchanged_tenant, id) where unchanged_tenant is not null;
