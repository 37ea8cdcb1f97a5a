-- What the OpenSearch store keeps in PostgreSQL. The tables stay empty while PostgreSQL keeps the events.

create table events.opensearch_store (
  is_only boolean primary key default true check (is_only),
  index_prefix text not null
);

comment on table events.opensearch_store is 'Has one row if OpenSearch keeps the events of this installation.';

create function events.reject_other_store() returns trigger language plpgsql as $$
begin
  raise object_not_in_prerequisite_state using
    message = 'This installation keeps its events in OpenSearch. Upgrade this process, and set WEIR_OPENSEARCH_URL.';
end $$;

-- A process that uses PostgreSQL's store, such as any of Weir 0.2, would store events where nobody reads them, and take
-- the others for removed. The triggers exist only where they are needed.
create function events.switch_to_opensearch(prefix text) returns void language plpgsql as $$
declare
  is_other constant text := $is$current_setting('weir.event_store', true) is distinct from 'opensearch'$is$;
  fenced text;
begin
  insert into events.opensearch_store (index_prefix) values (prefix);
  foreach fenced in array array['consumer.checkpoint', 'delivery.worker', 'delivery.queue', 'delivery.recovery'] loop
    execute format('create trigger reject_other_store before insert or update on %s for each statement when (%s)
      execute function events.reject_other_store()', fenced, is_other);
  end loop;
  execute format('create trigger reject_other_store before update on delivery.delivery for each row
    when (new.failure_reason = ''EVENT_REMOVED'' and %s) execute function events.reject_other_store()', is_other);
end $$;

create table events.opensearch_index (
  id integer generated always as identity,
  name text collate "C" primary key,
  days int4range not null,
  removed_index text,
  is_dropped boolean not null default false,
  -- Finds the indices of a time range, and gives each event exactly one.
  constraint opensearch_index_days exclude using gist (days with &&)
);

comment on table events.opensearch_index is 'The OpenSearch indices that hold events.';
comment on column events.opensearch_index.name is 'The alias through which the index is read and written.';
comment on column events.opensearch_index.days is 'The event times that it holds, in days since 1970.';
comment on column events.opensearch_index.removed_index is
  'Set once retention has removed its events: the index behind the alias, which is still to be dropped or detached.';

create table events.committed_offsets (
  log bigint not null,
  commits bigint not null default 1,
  partition integer not null,
  topic text collate "C" not null,
  offsets int8multirange not null,
  -- Each batch extends its row. A duplicate reads the row of the stored event.
  primary key (topic, partition, log)
) with (fillfactor = 50);

comment on table events.committed_offsets is
  'The offsets that were read and committed with their deliveries. A document from any other offset is not committed yet.';
comment on column events.committed_offsets.log is 'The checkpoint''s log_since in microseconds since 1970, or 0 for a topic''s first log.';
comment on column events.committed_offsets.commits is 'Counts the updates, so that readers know when to refresh the indices.';
