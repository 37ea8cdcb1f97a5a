create table events.opensearch_move (
  is_only boolean primary key default true check (is_only),
  index_prefix text not null,
  copied bigint not null default 0,
  erasures bigint[] not null
);

comment on table events.opensearch_move is 'Has one row from the start of a move to OpenSearch until only one store has the events.';
comment on column events.opensearch_move.copied is 'The number of events below the segments'' moved_offset.';
comment on column events.opensearch_move.erasures is 'The erasures that have left nothing in either store.';

create function events.reject_removal() returns trigger language plpgsql as $$
begin
  raise object_not_in_prerequisite_state using message = 'Retention is suspended while the events are moved to OpenSearch.';
end $$;

alter table events.rollup_era add column moved_offset bigint not null default 0;

comment on column events.rollup_era.moved_offset is 'The rows of the segment below it have been copied to OpenSearch.';
