create table admin.tenant_budget (
  tenant text collate "C" primary key,
  spent_until timestamptz not null
) with (fillfactor = 50);
comment on table admin.tenant_budget is 'A token bucket for what the recoveries and retries of a tenant write.';
comment on column admin.tenant_budget.spent_until is 'They wait until this time. The further it is in the past, the more is left.';

alter table delivery.attempt add column text_removed boolean not null default false;
comment on column delivery.attempt.text_removed is 'It had a response, location or error, which was removed to save space.';

alter table admin.audit_entry add column unchanged_tenant text collate "C";
comment on column admin.audit_entry.unchanged_tenant is 'The tenant that made the call, if it was rejected or a dry run. Only the latest such entries are kept.';
