-- The index of terms knows the time by blocks of several lengths, not of three hours alone: a week took 56 of these, and under load one has
-- millions of events. And it knows each day in shards by type, by source and by subject: to see which events with a term are of a day, GIN goes
-- through the day's list, or through one shard of it where the search names one of these (postgres/time-blocks.ts).

-- Whole seconds, which a double holds exactly. Twelve bits are left for the kind of block, and its shard.
create function events.block_of(length interval, moment timestamptz) returns bigint language sql immutable parallel safe
return date_part('epoch', date_bin(length, moment, '2000-01-01Z') - '2000-01-01Z')::bigint * 4096;

-- Types and sources are few, and seldom share a shard. Subjects fill all that there are, and each costs every round of merging some microseconds.
create function events.blocks_of(moment timestamptz, type text, source text, subject text) returns bigint[] language sql immutable parallel safe
return array[
  events.block_of('24 hours', moment),
  events.block_of('3 hours', moment) + 1,
  events.block_of('10 minutes', moment) + 2,
  events.block_of('30 seconds', moment) + 3,
  events.block_of('24 hours', moment) + 1024 + (hashtext(type) & 1023),
  events.block_of('24 hours', moment) + 2048 + (hashtext(source) & 1023),
  events.block_of('24 hours', moment) + 3072 + (hashtext(subject) & 63)
];

-- Every event is read once; nothing is stored meanwhile, and searches go on.
create index event_terms_blocks_idx on events.event
using gin (terms, events.blocks_of(occurred_at, type, source, subject)) with (fastupdate = on, gin_pending_list_limit = 2097151);

drop index events.event_terms_idx;
alter index events.event_terms_blocks_idx rename to event_terms_idx;
