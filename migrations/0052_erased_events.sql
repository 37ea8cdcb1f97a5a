-- Changes only the catalogue.
alter table events.event add column erased_at timestamptz, alter column erased_at set statistics 0;
comment on column events.event.erased_at is 'When the payload, subject and extensions were erased; null if they were not.';
