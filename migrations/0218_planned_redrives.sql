select migration.lock_table('admin.redrive');
alter table admin.redrive add column planned integer;
comment on column admin.redrive.planned is 'How many dead letters it covered when it started. Null if they were not all counted.';
