-- A delivery's failure reason, or COALESCED. It takes four bytes, where the texts would take up to 31.
create type delivery.outcome as enum (
  'REJECTED', 'RETRIES_EXHAUSTED', 'EXPIRED', 'EVENT_REMOVED', 'EVENT_ERASED', 'CANCELLED', 'SUBSCRIPTION_DELETED',
  'TYPE_NOT_PUBLIC', 'COALESCED');

create table delivery.unsuccessful (
  occurred_at timestamptz not null,
  finished_at timestamptz not null,
  event_hash uuid not null,
  subscription integer not null,
  outcome delivery.outcome not null,
  -- Serves the journey, and the removal with expired events.
  primary key (occurred_at, event_hash, subscription)
);
comment on table delivery.unsuccessful is 'How the removed deliveries ended that did not succeed. A row stays as long as its event and its subscription.';
-- Serves the removal of a subscription.
create index unsuccessful_subscription_idx on delivery.unsuccessful (subscription);

-- A trigger also covers what a worker of Weir 0.5 removes. The first statement drops the record of an earlier delivery that a
-- backfill has repeated. It is planned each time, because a plan for the empty table would read the full one.
create function delivery.record_unsuccessful() returns trigger language plpgsql as $$
begin
  execute 'delete from delivery.unsuccessful as earlier using removed
    where (earlier.occurred_at, earlier.event_hash, earlier.subscription) = (removed.occurred_at, removed.event_hash, removed.subscription)';
  insert into delivery.unsuccessful (occurred_at, finished_at, event_hash, subscription, outcome)
  select occurred_at, finished_at, event_hash, subscription, coalesce(failure_reason, state)::delivery.outcome from removed
  where state in ('FAILED', 'CANCELLED', 'COALESCED')
    and (select deleted_at is null from delivery.subscription where key = removed.subscription)
  order by occurred_at, event_hash;
  return null;
end $$;

create trigger record_unsuccessful after delete on delivery.delivery referencing old table as removed
  for each statement execute function delivery.record_unsuccessful();
