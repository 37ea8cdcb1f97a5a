select migration.lock_table('event_log.dead_letter_copy');
-- The index dead_letter_copy_age_idx goes with its column.
alter table event_log.dead_letter_copy drop column written_at, alter column row_recorded_at drop default;
