-- One event of each shape or source, and then those of a day that may match (postgres/sieve.ts). A btree holds an equal key once, so each index takes
-- some eight bytes an event.
create function events.day_of(moment timestamptz) returns timestamptz language sql immutable parallel safe
return date_bin('24 hours', moment, '2000-01-01Z');

-- Every event is read twice; nothing is stored meanwhile, and searches go on.
create index event_shape_idx on events.event (shape, events.day_of(occurred_at));

-- Of an expression, or PostgreSQL might look for one event among all of its source.
create index event_source_idx on events.event ((source || ''), events.day_of(occurred_at));
