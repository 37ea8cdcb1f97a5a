-- A worker below the minimum version can run no step of a recovery.
drop trigger reject_unknown_recovery on delivery.recovery;
drop trigger reject_old_recovery_step on delivery.recovery;
drop function delivery.reject_old_recovery_step();
comment on column delivery.recovery.steps is 'Unused, but Weir 0.5 increments it.';
create trigger require_version before update of updated_at on delivery.recovery for each row
  execute function delivery.require_version();
