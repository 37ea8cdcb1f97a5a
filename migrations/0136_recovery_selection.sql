alter table delivery.recovery add column selection jsonb;
comment on column delivery.recovery.selection is 'Narrows it by error, consumer, version or time of finishing. Its mode then ends in _FILTERED.';

-- Weir 0.8, whose feature level is 26, would ignore the selection and send everything. Each step ends with this update.
create function delivery.reject_unknown_selection() returns trigger language plpgsql as $$
begin
  raise object_not_in_prerequisite_state using
    message = 'A worker that is too old for this recovery tried to run it. An upgraded worker will.';
end $$;

create trigger reject_unknown_selection before update of updated_at on delivery.recovery for each row
  when (new.selection is not null and coalesce(nullif(current_setting('weir.feature_level', true), '')::integer, 0) <= 26)
  execute function delivery.reject_unknown_selection();
