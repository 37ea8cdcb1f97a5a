select migration.lock_table('delivery.recovery');
alter table delivery.recovery
  add column snapshot_at timestamptz,
  add column follows_recovery boolean not null default false,
  add column undoes bigint;
comment on column delivery.recovery.snapshot_at is 'When the plan was made to which it keeps. Null if it was started without one.';
comment on column delivery.recovery.follows_recovery is 'Another recovery was running during this cancellation''s plan, so it also covers what was queued again between the plan and its start.';
comment on column delivery.recovery.undoes is 'The id of the one cancellation that it undoes.';
comment on column delivery.recovery.log_ends is 'The end offsets of the event log when a cancellation was planned, or else when it started.';

create table delivery.cancellation_step (
  recovery bigint not null references delivery.recovery on delete cascade,
  started_at timestamptz not null,
  ended_at timestamptz not null,
  cancelled integer not null,
  primary key (recovery, started_at)
);
comment on table delivery.cancellation_step is 'The periods in which a cancellation held its queue''s lock and cancelled deliveries. Nothing else can have cancelled a delivery of that queue in them.';
comment on index delivery.cancellation_step_pkey is 'Finds the step in which a delivery was cancelled, for an undo.';

-- Weir 0.14, whose feature level is 34, would ignore these columns and do more than was asked. Each step ends with this update.
create function delivery.reject_unknown_plan() returns trigger language plpgsql as $$
begin
  raise object_not_in_prerequisite_state using
    message = 'A worker that is too old for this recovery tried to run it. An upgraded worker will.';
end $$;

create trigger reject_unknown_plan before update of updated_at on delivery.recovery for each row
  when ((new.snapshot_at is not null or new.undoes is not null)
    and coalesce(nullif(current_setting('weir.feature_level', true), '')::integer, 0) <= 34)
  execute function delivery.reject_unknown_plan();
