create function migration.lock_table(target regclass) returns void
language plpgsql set lock_timeout = '100ms' as $$
declare
  attempts constant integer := 120;
begin
  for attempt in 1..attempts loop
    begin
      -- Every tenth wait is long enough for PostgreSQL to cancel an autovacuum.
      perform set_config('lock_timeout', case when attempt % 10 = 0 then '2s' else '100ms' end, true);
      execute format('lock table %s', target);
      return;
    exception when lock_not_available then
      perform pg_sleep(1);
    end;
  end loop;
  raise lock_not_available using message = format(
    'Another session has been using %s for over two minutes. Wait for it to finish, or end it, and then migrate again.', target);
end $$;
comment on function migration.lock_table is
  'Takes the exclusive lock that a migration needs to alter a table. Other sessions queue behind a wait for that lock, so each wait is short, and they catch up in between.';
