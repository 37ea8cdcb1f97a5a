alter table admin.outbox_check add column resent_at timestamptz;
comment on column admin.outbox_check.resent_at is 'When a resend last made entries pending, by the outbox''s clock. They keep their age, so this tells its backlog from a late one.';
