-- Changes only the catalogue. Rows that are already stored, and those that Weir 0.3 goes on storing, have no copy.

-- An erasure by Weir 0.3 overwrites only the columns that it knows.
create function events.clear_readable_data() returns trigger language plpgsql as $$
begin
  new.readable_data := null;
  return new;
end $$;

do $$
declare
  -- Between a move to OpenSearch and `weir store clean`, events.event is a view.
  moved constant regclass := to_regclass('events.moved_event');
  target constant regclass := coalesce(moved, 'events.event');
begin
  execute format('alter table %s add column readable_data bytea, alter column readable_data set statistics 0', target);
  execute format('comment on column %s.readable_data is %L', target,
    'The payload as filters read it, in UTF-8, if that differs from data. Otherwise null.');
  execute format('comment on column %s.data_form is %L', target,
    'How filters read the payload: j as JSON, t as text, J and T likewise but from readable_data, null not at all.');
  execute format('create trigger clear_readable_data before update on %s for each row
    when (new.data is null and new.readable_data is not null) execute function events.clear_readable_data()', target);
  if moved is not null then
    create or replace view events.event as select * from events.no_events();
  end if;
end $$;
