-- An erasure overwrites readable_data itself.
--
-- Dropping a trigger needs the table to itself for a moment, and storing would queue behind a wait for a long search. So
-- each wait is short, and storing catches up in between. Every tenth is long enough for PostgreSQL to cancel an autovacuum.
do $$
declare
  -- Between a move to OpenSearch and `weir store clean`, events.event is a view.
  target constant regclass := coalesce(to_regclass('events.moved_event'), 'events.event');
  attempts constant integer := 120;
begin
  for attempt in 1..attempts loop
    begin
      perform set_config('lock_timeout', case when attempt % 10 = 0 then '2s' else '100ms' end, true);
      -- Storing locks the table before its partitions. On its own, DROP TRIGGER takes the opposite order, and could deadlock.
      execute format('lock table %s', target);
      execute format('drop trigger clear_readable_data on %s', target);
      exit;
    exception when lock_not_available then
      if attempt = attempts then
        raise lock_not_available using message = format(
          'Another session has been using %s for over two minutes. Wait for it to finish, or end it, and then migrate again.', target);
      end if;
      perform pg_sleep(1);
    end;
  end loop;
end $$;

drop function events.clear_readable_data;
