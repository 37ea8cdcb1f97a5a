-- no transaction
-- Finds the failed replays of a record, to keep only one of its dead letters unresolved.
create index concurrently if not exists dead_letter_first_idx
  on consumer.dead_letter (first_offset, first_partition) where first_offset is not null;
