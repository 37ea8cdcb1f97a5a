alter table admin.restore add column last_stored_at timestamptz, add column storing_since timestamptz;
comment on column admin.restore.last_stored_at is 'When a checkpoint of the backup last changed. Null if it has none.';
comment on column admin.restore.storing_since is 'When a worker first set out to store events during the hold.';
