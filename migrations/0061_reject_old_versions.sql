-- Workers of Weir 0.1 and 0.2 may no longer store, send or recover anything. Each is recognised by a statement that later
-- versions do not run. The checkpoint and recovery triggers keep their names, because replacing them would lock their tables.
create function delivery.reject_old_version() returns void language plpgsql as $$
begin
  raise object_not_in_prerequisite_state using
    message = 'Weir 0.1 and 0.2 cannot use this database any more. Stop this process, and start the current version. No event is lost.';
end $$;

-- Storing by 0.1, which does not increment consumer.checkpoint.batches.
create or replace function delivery.reject_old_worker() returns trigger language plpgsql as $$
begin
  perform delivery.reject_old_version();
  return new;
end $$;

-- Storing by 0.2, the only caller of this function.
create or replace function delivery.lock_subscription_list() returns uuid language plpgsql as $$
begin
  perform delivery.reject_old_version();
  return null;
end $$;

-- Recoveries by 0.2, which does not increment delivery.recovery.steps.
create or replace function delivery.reject_old_recovery_step() returns trigger language plpgsql as $$
begin
  perform delivery.reject_old_version();
  return new;
end $$;

-- These empty views kept 0.1 and 0.2 from creating a month over its daily or weekly partitions.
do $$
declare
  name text;
begin
  perform pg_advisory_xact_lock(hashtext('weir.partitions'));
  for name in select viewname from pg_views where schemaname = 'events' and viewname ~ '^event_[0-9]{4}_[0-9]{2}$' loop
    execute format('drop view events.%I', name);
  end loop;
end $$;

-- Sending by 0.2, which holds no lease without this heartbeat.
create trigger reject_old_worker before insert on delivery.worker for each row
  when (not new.leases_on_demand) execute function delivery.reject_old_worker();
comment on column delivery.worker.leases_on_demand is 'Always true. Weir 0.2 does not set it, and is rejected.';

-- Last, because storing waits from here until the commit.
drop trigger hide_from_old_workers on delivery.subscription;
drop function delivery.hide_from_old_workers();
