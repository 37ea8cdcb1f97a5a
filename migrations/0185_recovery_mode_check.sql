select migration.lock_table('delivery.recovery');
-- The next migration checks the existing rows, which needs no exclusive lock.
alter table delivery.recovery
  drop column steps,
  drop constraint recovery_mode_check,
  add constraint recovery_mode_check check (mode in ('FAILED', 'MISSING', 'ALL', 'CANCEL', 'UNDO_CANCEL')) not valid;
