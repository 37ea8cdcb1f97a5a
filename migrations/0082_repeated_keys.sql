alter table events.duplicate add column first_id text collate "C", add column first_occurred_at timestamptz;
comment on table events.duplicate is 'Records whose source, id and time, or whose idempotency key, were already stored from another position in the log.';
comment on column events.duplicate.first_id is 'If only the idempotency key was repeated, the id of the stored event that has it.';
comment on column events.duplicate.first_occurred_at is 'With the source and first_id: the key of the row in events.event.';
comment on column events.duplicate.differs is 'True for a conflict: the record is another event than the stored one, and no retry of it.';
