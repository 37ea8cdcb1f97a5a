-- A server of Weir 0.7, whose feature level is 24, would ignore the limits of a pull subscription. So its pulls from such
-- a subscription fail. It can still acknowledge, extend and release leases.
--
-- A row trigger or a transition table would slow down every update of a delivery, in newer processes too. So the function
-- runs once for a statement, and looks for leases that its own transaction has begun.
create function delivery.guard_pull_limits() returns trigger language plpgsql as $$
declare
  limited record;
begin
  for limited in
    select key, id from delivery.subscription
    where tenant is null and deleted_at is null and destination ->> 'kind' = 'pull'
      and destination ?| array['maxPerSecond', 'maxInFlight', 'maxInFlightPerGroup']
  loop
    perform from delivery.delivery
    where subscription = limited.key and leased_at >= now() and xmin = pg_current_xact_id()::xid order by due_at limit 1;
    if found then
      raise object_not_in_prerequisite_state using message = format(
        'The subscription %s has limits, which need Weir 0.8 or newer. Stop this process, and start the current version. No event is lost.',
        limited.id);
    end if;
  end loop;
  return null;
end $$;

create trigger guard_pull_limits after update of leased_at on delivery.delivery for each statement
  when (current_setting('weir.feature_level', true) = '24') execute function delivery.guard_pull_limits();
