-- A page of a type, source, subject or severity read every event on its way, 0.7 µs each. With eight bytes more the index passes those of
-- others by itself, in 0.06 (postgres/page-keys.ts).
create function events.short_hash(value text) returns smallint language sql immutable parallel safe
return (hashtext(value) >> 16)::smallint;

-- The condition is true of every row. It keeps the index to those who name it: PostgreSQL takes it for as good as the primary key to find an event
-- by its time, source and id, and would read all events of that time.
-- Every event is read once; nothing is stored meanwhile, and searches go on.
create index event_page_keys_idx on events.event
(occurred_at, partition, "offset", events.short_hash(type), events.short_hash(source), events.short_hash(subject), severity)
where data_size >= 0;

drop index events.event_page_idx;
alter index events.event_page_keys_idx rename to event_page_idx;
