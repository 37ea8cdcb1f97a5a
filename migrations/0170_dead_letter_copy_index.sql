-- no transaction
create unique index concurrently if not exists dead_letter_copy_row_idx
  on event_log.dead_letter_copy (topic, partition, "offset", row_recorded_at);
