select migration.lock_table('consumer.skip');
alter table consumer.skip add column acknowledged_at timestamptz;
comment on column consumer.skip.acknowledged_at is
  'When an operator accepted that the records of a RESTART or ELSEWHERE skip stay unstored. A time before recorded_at is about an earlier log, and does not count.';
