-- Recoveries with a filter, and those that cancel deliveries or undo that.
alter table delivery.recovery
  drop constraint recovery_mode_check,
  add constraint recovery_mode_check check (mode ~ '^(FAILED|MISSING|ALL|CANCEL|UNDO_CANCEL)(_FILTERED)?$'),
  add column filter text not null default '',
  add column cancelled bigint not null default 0;
comment on column delivery.recovery.mode is 'With a filter it ends in _FILTERED, so that Weir 0.4 does not show it as a recovery of the whole range.';

-- Weir 0.4, whose feature level is 10, would run each of these as a backfill without a filter.
create function delivery.reject_unknown_recovery() returns trigger language plpgsql as $$
begin
  raise object_not_in_prerequisite_state using
    message = 'A worker that is too old for this recovery tried to run it. An upgraded worker will.';
end $$;

create trigger reject_unknown_recovery before update of updated_at on delivery.recovery for each row
  when (new.mode not in ('FAILED', 'MISSING', 'ALL')
    and coalesce(nullif(current_setting('weir.feature_level', true), '')::integer, 0) <= 10)
  execute function delivery.reject_unknown_recovery();
