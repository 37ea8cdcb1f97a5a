alter table admin.restore add column resend_since timestamptz, add column outboxes jsonb not null default '{}';
comment on column admin.restore.resend_since is 'The backup may lack the outbox entries that were published since then. Null if the event log is Kafka.';
comment on column admin.restore.outboxes is 'For the id of each outbox, whether those entries have been made pending again.';
