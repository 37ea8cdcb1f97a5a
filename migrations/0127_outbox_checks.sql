create table admin.outbox_check (
  outbox text primary key,
  checked_until timestamptz not null,
  lost_at timestamptz
);
comment on table admin.outbox_check is 'How far each outbox has been compared with the event log. A restore or a failover takes it back together with the log.';
comment on column admin.outbox_check.checked_until is 'No loss was found among the entries that were published until then, by the outbox''s clock.';
comment on column admin.outbox_check.lost_at is 'When an entry was published whose record the log has lost. A resend that covers it sets this to null.';
