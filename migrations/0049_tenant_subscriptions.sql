-- Weir 0.2 knows no tenants. It would match their subscriptions by the filter alone, and send them without their own
-- address guard. So it may not run their recoveries, send their webhooks, or store events while they exist.
create or replace function delivery.reject_old_recovery_step() returns trigger language plpgsql as $$
begin
  if new.mode = 'ALL' or new.by_failure_time
    or (select tenant is not null from delivery.subscription where key = new.subscription) then
    raise object_not_in_prerequisite_state using
      message = 'A worker that is too old for this recovery tried to run it. An upgraded worker will.';
  end if;
  return new;
end $$;

create or replace trigger reject_old_recovery_step before update of updated_at on delivery.recovery for each row
  when (new.steps = old.steps) execute function delivery.reject_old_recovery_step();

alter table delivery.subscription add column tenant text collate "C" generated always as (substring(id from '^(.*)/')) stored;
comment on column delivery.subscription.id is 'ID for the operator''s subscriptions, and TENANT/ID for a tenant''s.';
comment on column delivery.subscription.tenant is 'Null for the operator''s subscriptions.';
-- Loads and lists the subscriptions of one tenant, or of the operator.
create index subscription_tenant_idx on delivery.subscription (tenant, id) where deleted_at is null;

create function delivery.hide_from_old_workers() returns trigger language plpgsql as $$
begin
  new.destination := new.destination || '{"kind": "webhook-v2"}';
  return new;
end $$;

create trigger hide_from_old_workers before insert or update of destination on delivery.subscription for each row
  when (new.id like '%/%' and new.destination ->> 'kind' = 'webhook') execute function delivery.hide_from_old_workers();

-- Tenants share 64 locks, so that a batch with thousands of tenants cannot fill PostgreSQL's lock table. Storing takes them
-- shared and in order, and a change to a tenant's subscriptions takes its lock exclusively.
create function delivery.tenant_lock(tenant text) returns integer language sql immutable
  return hashtext(tenant) & 63;

create function delivery.lock_tenant_subscriptions(tenants text[]) returns setof delivery.subscription
  language plpgsql set plan_cache_mode = force_generic_plan set enable_seqscan = off as $$
begin
  perform pg_advisory_xact_lock_shared(hashtext('weir.tenants'), number)
    from (select distinct delivery.tenant_lock(one) as number from unnest(tenants) as one order by 1) as locks;
  return query select * from delivery.subscription where tenant = any(tenants) and deleted_at is null;
end $$;

create function delivery.lock_operator_subscriptions() returns uuid language plpgsql as $$
begin
  perform pg_advisory_xact_lock_shared(hashtext('weir.subscriptions'));
  return (select version from delivery.subscription_list);
end $$;

-- Only Weir 0.1 and 0.2 call this.
create or replace function delivery.lock_subscription_list() returns uuid language plpgsql as $$
declare
  version uuid := delivery.lock_operator_subscriptions();
begin
  perform pg_advisory_xact_lock_shared(hashtext('weir.tenants'), number) from generate_series(0, 63) as number;
  if exists (select from delivery.subscription where tenant is not null and deleted_at is null) then
    raise object_not_in_prerequisite_state using
      message = 'This worker is too old for tenants, and a tenant has a subscription. Upgrade it. The events wait in Kafka.';
  end if;
  return version;
end $$;

comment on table admin.event_type is 'The description of each event type that has one.';
