alter table delivery.attempt add column location text;

-- Separate from delivery.queue, so that recording a success does not write it.
create table delivery.failure_summary (
  subscription integer primary key references delivery.subscription on delete cascade,
  last_error_at timestamptz,
  last_http_status smallint,
  last_error text,
  unreported integer not null default 0,
  unreported_reason text,
  report_at timestamptz not null default '-infinity',
  announced_at timestamptz,
  circuit_announced boolean not null default false
) with (fillfactor = 50);
comment on table delivery.failure_summary is 'The last error of each subscription that has had one, and which events about it are still to be published.';
comment on column delivery.failure_summary.unreported is 'Failed deliveries that no weir.subscription.delivery_failed event has counted yet.';
comment on column delivery.failure_summary.report_at is 'The earliest time of the next delivery_failed event.';
comment on column delivery.failure_summary.announced_at is 'When an event last announced a problem. Null once a recovered event has followed.';
comment on column delivery.failure_summary.circuit_announced is 'A circuit_opened event was published, and neither a recovered event nor a resume has followed.';
-- Finds the subscriptions that may need an event.
create index failure_summary_pending_idx on delivery.failure_summary (subscription)
  where unreported > 0 or announced_at is not null;

create table delivery.attempt_count (
  time timestamptz not null,
  total_ms double precision not null,
  subscription integer not null,
  succeeded integer not null,
  failed integer not null,
  duration_bin smallint not null,
  primary key (subscription, time, duration_bin)
) with (fillfactor = 80);
comment on table delivery.attempt_count is 'A histogram of attempts by duration, for each subscription and five minutes.';
-- Serves retention.
create index attempt_count_time_idx on delivery.attempt_count (time);

alter table delivery.recovery
  drop constraint recovery_mode_check,
  add constraint recovery_mode_check check (mode in ('FAILED', 'MISSING', 'ALL')),
  add column by_failure_time boolean not null default false,
  add column replayed bigint not null default 0,
  add column steps bigint not null default 0;
comment on column delivery.recovery.by_failure_time is 'since and until are times of failure, not event times.';

-- Weir 0.2 would run these recoveries as other kinds. It does not increment `steps`, which is how it is recognised.
create function delivery.reject_old_recovery_step() returns trigger language plpgsql as $$
begin
  raise object_not_in_prerequisite_state using
    message = 'A worker that is too old for this recovery tried to run it. An upgraded worker will.';
end $$;

create trigger reject_old_recovery_step before update of updated_at on delivery.recovery for each row
  when ((new.mode = 'ALL' or new.by_failure_time) and new.steps = old.steps)
  execute function delivery.reject_old_recovery_step();
