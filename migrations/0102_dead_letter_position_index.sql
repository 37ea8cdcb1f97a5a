-- no transaction
-- Finds the rows of the dead letters that the log in PostgreSQL is about to delete.
create index concurrently if not exists dead_letter_position_idx on consumer.dead_letter (letter_partition, letter_offset);
