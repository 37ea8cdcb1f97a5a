alter table event_log.dead_letter_copy
  drop constraint dead_letter_copy_pkey,
  add constraint dead_letter_copy_pkey primary key using index dead_letter_copy_row_idx;
comment on index event_log.dead_letter_copy_pkey is 'Finds the copy of a dead letter, and reads the copies from a position in the dead-letter topic on.';
comment on index consumer.dead_letter_position_idx is 'Finds the dead letters that need a copy, in the order of the dead-letter topic.';
