-- no transaction
-- An event's journey lists the records that repeated its idempotency key.
create index concurrently if not exists duplicate_first_idx
  on events.duplicate (source, first_id) where first_id is not null;
