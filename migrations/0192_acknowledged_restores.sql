select migration.lock_table('admin.restore');
alter table admin.restore add column acknowledged_at timestamptz;
comment on column admin.restore.acknowledged_at is
  'When an operator confirmed that the events since the backup were sent again, or stay lost. It matters only if resend_since is set.';
-- Earlier releases asked for no such confirmation.
update admin.restore set acknowledged_at = released_at;
