-- Events are ordered by their time, so a search by receive_time had to look at all of them. Nearly all come within a minute of their time, and are
-- found by that. This is an index of the others alone, in the order of pages (postgres/skew.ts).

-- Each from the origin of timestamps: the difference of two of them may overflow.
create function events.is_skewed(occurred_at timestamptz, receive_time timestamptz) returns boolean language sql immutable parallel safe
return (receive_time - '2000-01-01Z'::timestamptz) - (occurred_at - '2000-01-01Z'::timestamptz) not between interval '-1 minute' and interval '1 minute';

-- Every event is read once; nothing is stored meanwhile, and searches go on.
create index event_skewed_idx on events.event (occurred_at, partition, "offset", receive_time)
where events.is_skewed(occurred_at, receive_time);
