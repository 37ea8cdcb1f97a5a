alter table delivery.recovery add column is_catch_up boolean not null default false;
comment on column delivery.recovery.is_catch_up is 'It was created with its subscription, and queues the events from the start time on.';

create function delivery.reject_catch_up() returns trigger language plpgsql as $$
begin
  raise object_not_in_prerequisite_state using message = 'Only Weir 0.7 or newer can catch up from a start time. Upgrade this worker.';
end $$;

-- Weir 0.6, whose feature level is 21, would queue the past events behind the new ones.
create trigger reject_catch_up before update of updated_at on delivery.recovery for each row
  when (new.is_catch_up and current_setting('weir.feature_level', true) = '21') execute function delivery.reject_catch_up();
