-- Records which index has the events of which offsets, so that a read refreshes and searches only the indices that it needs.

alter table events.committed_offsets
  add column located int8multirange not null default '{}',
  add column located_commits bigint not null default 0;

comment on column events.committed_offsets.located is 'The offsets whose indices are all in opensearch_offsets.';
comment on column events.committed_offsets.located_commits is
  'How many of the commits recorded their indices. Any other, by Weir 0.3 or by a move, may have written to every index.';

-- Such a commit may be a rewind, which can store an event from an offset that had none.
create function events.forget_located() returns trigger language plpgsql as $$
begin
  new.located := '{}';
  return new;
end $$;

create trigger forget_located before update of commits on events.committed_offsets for each row
  when (new.located_commits = old.located_commits) execute function events.forget_located();

create table events.opensearch_offsets (
  log bigint not null,
  committed_at timestamptz not null,
  partition integer not null,
  index_name text collate "C" not null references events.opensearch_index on delete cascade,
  topic text collate "C" not null,
  offsets int8range not null,
  -- Each batch extends its rows. A read finds those of the indices that it searches.
  primary key (index_name, topic, partition, log)
) with (fillfactor = 50);

comment on table events.opensearch_offsets is 'What each partition has committed to each OpenSearch index.';
comment on column events.opensearch_offsets.offsets is 'From the first offset to the last. Those in between can be in other indices.';
comment on column events.opensearch_offsets.committed_at is 'The time of the last commit. When it changes, readers refresh the index.';
