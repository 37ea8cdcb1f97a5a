-- Generated from migrations/ for reading. To update it, run: npm test -- postgres/schema/schema.test --update

CREATE SCHEMA events;

CREATE FUNCTION events.add_to_days() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
  if tg_op = 'INSERT' then
    insert into events.rollup_day as held (kind, value, day, severity, count)
    select kind, value, date_bin('1 day', hour, '2000-01-01Z'), severity, sum(count) from added group by 1, 2, 3, 4
    on conflict (kind, value, day, severity) do update set count = held.count + excluded.count;
  elsif tg_op = 'UPDATE' then
    insert into events.rollup_day as held (kind, value, day, severity, count)
    select kind, value, date_bin('1 day', hour, '2000-01-01Z'), severity, sum(count)
    from (select kind, value, hour, severity, count from added union all select kind, value, hour, severity, -count from removed) as change
    group by 1, 2, 3, 4
    on conflict (kind, value, day, severity) do update set count = held.count + excluded.count;
  elsif tg_op = 'DELETE' then
    update events.rollup_day as held set count = held.count - gone.count
    from (
      select kind, value, date_bin('1 day', hour, '2000-01-01Z') as day, severity, sum(count) as count from removed group by 1, 2, 3, 4
    ) as gone
    where (held.kind, held.value, held.day, held.severity) = (gone.kind, gone.value, gone.day, gone.severity);
    delete from events.rollup_day where count = 0;
  else
    delete from events.rollup_day;
  end if;
  return null;
end $$;

CREATE FUNCTION events.begin_rollup_era() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
declare
  place constant consumer.checkpoint := case when tg_op = 'DELETE' then old else new end;
  moment constant timestamptz := clock_timestamp();
  is_first constant boolean := not exists (
    select from events.rollup_era as era where era.topic = place.topic and era.partition = place.partition
  );
  start constant bigint := case when is_first then 0 else coalesce(place.next_offset, 0) end;
begin
  update events.rollup_era as era
  set until = moment, end_offset = greatest(era.next_offset, place.high_water, old.high_water, (
    select max(high_water) from consumer.checkpoint where topic = place.topic and partition = place.partition
  ))
  where era.topic = place.topic and era.partition = place.partition and end_offset is null;
  if tg_op <> 'DELETE' then
    insert into events.rollup_era (group_id, topic, partition, next_offset, grouped_offset, since)
    values (place.group_id, place.topic, place.partition, start, start, case when is_first then '-infinity' else moment end);
  end if;
  return null;
end $$;

CREATE FUNCTION events.block_of(length interval, moment timestamp with time zone) RETURNS bigint
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ((date_part('epoch'::text, (date_bin(length, moment, '2000-01-01 00:00:00+00'::timestamp with time zone) - '2000-01-01 00:00:00+00'::timestamp with time zone)))::bigint * 4096);

CREATE FUNCTION events.blocks_of(moment timestamp with time zone, type text, source text, subject text) RETURNS bigint[]
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ARRAY[events.block_of('24:00:00'::interval, moment), (events.block_of('03:00:00'::interval, moment) + 1), (events.block_of('00:10:00'::interval, moment) + 2), (events.block_of('00:00:30'::interval, moment) + 3), ((events.block_of('24:00:00'::interval, moment) + 1024) + (hashtext(type) & 1023)), ((events.block_of('24:00:00'::interval, moment) + 2048) + (hashtext(source) & 1023)), ((events.block_of('24:00:00'::interval, moment) + 3072) + (hashtext(subject) & 63))];

CREATE FUNCTION events.day_of(moment timestamp with time zone) RETURNS timestamp with time zone
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN date_bin('24:00:00'::interval, moment, '2000-01-01 00:00:00+00'::timestamp with time zone);

CREATE FUNCTION events.forget_located() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
  new.located := '{}';
  return new;
end $$;
COMMENT ON FUNCTION events.forget_located() IS 'Clears the recorded indices after a commit that did not record its own, such as one by weir store move.';

CREATE FUNCTION events.is_skewed(occurred_at timestamp with time zone, receive_time timestamp with time zone) RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ((((receive_time - '2000-01-01 00:00:00+00'::timestamp with time zone) - (occurred_at - '2000-01-01 00:00:00+00'::timestamp with time zone)) < '-00:01:00'::interval) OR (((receive_time - '2000-01-01 00:00:00+00'::timestamp with time zone) - (occurred_at - '2000-01-01 00:00:00+00'::timestamp with time zone)) > '00:01:00'::interval));

CREATE FUNCTION events.number_of(value text) RETURNS numeric
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN CASE WHEN ((length(value) <= 100) AND (value ~ '^-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][+-]?[0-9]{1,3})?$'::text)) THEN (value)::numeric ELSE NULL::numeric END;
COMMENT ON FUNCTION events.number_of(value text) IS 'The numeric value of an extension attribute. Null if it is not a number, or is too long or too large.';

CREATE FUNCTION events.reject_other_store() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
  raise object_not_in_prerequisite_state using
    message = 'This installation keeps its events in OpenSearch. Upgrade this process, and set WEIR_OPENSEARCH_URL.';
end $$;

CREATE FUNCTION events.reject_removal() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
  raise object_not_in_prerequisite_state using message = 'Retention is suspended while the events are moved to OpenSearch.';
end $$;

CREATE FUNCTION events.short_hash(value text) RETURNS smallint
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ((hashtext(value) >> 16))::smallint;

CREATE FUNCTION events.switch_to_opensearch(prefix text) RETURNS void
    LANGUAGE plpgsql
    AS $_$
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
end $_$;

CREATE TABLE events.committed_offsets (
    log bigint NOT NULL,
    commits bigint DEFAULT 1 NOT NULL,
    partition integer NOT NULL,
    topic text NOT NULL COLLATE pg_catalog."C",
    offsets int8multirange NOT NULL,
    located int8multirange DEFAULT '{}'::int8multirange NOT NULL,
    located_commits bigint DEFAULT 0 NOT NULL
)
WITH (fillfactor='50');
COMMENT ON TABLE events.committed_offsets IS 'The offsets that were read and committed with their deliveries. A document from any other offset is not committed yet.';
COMMENT ON COLUMN events.committed_offsets.log IS 'The checkpoint''s log_since in microseconds since 1970, or 0 for a topic''s first log.';
COMMENT ON COLUMN events.committed_offsets.commits IS 'Counts the updates, so that readers know when to refresh the indices.';
COMMENT ON COLUMN events.committed_offsets.located IS 'The offsets whose indices are all in opensearch_offsets.';
COMMENT ON COLUMN events.committed_offsets.located_commits IS 'How many of the commits recorded their indices. Any other, by Weir 0.3 or by a move, may have written to every index.';

CREATE TABLE events.duplicate (
    occurred_at timestamp with time zone NOT NULL,
    recorded_at timestamp with time zone DEFAULT now() NOT NULL,
    "offset" bigint NOT NULL,
    partition integer NOT NULL,
    differs boolean NOT NULL,
    topic text NOT NULL COLLATE pg_catalog."C",
    source text NOT NULL COLLATE pg_catalog."C",
    id text NOT NULL COLLATE pg_catalog."C",
    first_id text COLLATE pg_catalog."C",
    first_occurred_at timestamp with time zone
);
COMMENT ON TABLE events.duplicate IS 'Records whose source, id and time, or whose idempotency key, were already stored from another position in the log.';
COMMENT ON COLUMN events.duplicate."offset" IS 'With topic and partition: the position of the duplicate in the event log.';
COMMENT ON COLUMN events.duplicate.differs IS 'True for a conflict: the record is another event than the stored one, and no retry of it.';
COMMENT ON COLUMN events.duplicate.first_id IS 'If only the idempotency key was repeated, the id of the stored event that has it.';
COMMENT ON COLUMN events.duplicate.first_occurred_at IS 'With the source and first_id: the key of the row in events.event.';

CREATE TABLE events.event (
    occurred_at timestamp with time zone NOT NULL,
    receive_time timestamp with time zone NOT NULL,
    stored_at timestamp with time zone DEFAULT now() NOT NULL,
    "offset" bigint NOT NULL,
    partition integer NOT NULL,
    data_size integer NOT NULL,
    severity smallint,
    source text NOT NULL COLLATE pg_catalog."C",
    id text NOT NULL COLLATE pg_catalog."C",
    type text NOT NULL COLLATE pg_catalog."C",
    time_text text COLLATE pg_catalog."C",
    subject text COLLATE pg_catalog."C",
    dataschema text COLLATE pg_catalog."C",
    datacontenttype text COLLATE pg_catalog."C",
    data_type_url text COLLATE pg_catalog."C",
    topic text NOT NULL COLLATE pg_catalog."C",
    principal text NOT NULL COLLATE pg_catalog."C",
    trace_parent text COLLATE pg_catalog."C",
    trace_state text COLLATE pg_catalog."C",
    tags text[] NOT NULL COLLATE pg_catalog."C",
    extensions jsonb NOT NULL,
    data bytea,
    terms integer[] NOT NULL,
    data_form "char",
    shape bigint DEFAULT 0 NOT NULL,
    erased_at timestamp with time zone,
    readable_data bytea
)
PARTITION BY RANGE (occurred_at);
ALTER TABLE ONLY events.event ALTER COLUMN source SET STATISTICS 300;
ALTER TABLE ONLY events.event ALTER COLUMN time_text SET STATISTICS 0;
ALTER TABLE ONLY events.event ALTER COLUMN subject SET STATISTICS 300;
ALTER TABLE ONLY events.event ALTER COLUMN trace_parent SET STATISTICS 0;
ALTER TABLE ONLY events.event ALTER COLUMN trace_state SET STATISTICS 0;
ALTER TABLE ONLY events.event ALTER COLUMN tags SET STATISTICS 0;
ALTER TABLE ONLY events.event ALTER COLUMN extensions SET STATISTICS 0;
ALTER TABLE ONLY events.event ALTER COLUMN data SET STATISTICS 0;
ALTER TABLE ONLY events.event ALTER COLUMN terms SET STATISTICS 300;
ALTER TABLE ONLY events.event ALTER COLUMN shape SET STATISTICS 0;
ALTER TABLE ONLY events.event ALTER COLUMN erased_at SET STATISTICS 0;
ALTER TABLE ONLY events.event ALTER COLUMN readable_data SET STATISTICS 0;
COMMENT ON TABLE events.event IS 'The stored events, with one row for each source, id and time.';
COMMENT ON COLUMN events.event.occurred_at IS 'The time attribute, truncated to microseconds. For an event without one, receive_time.';
COMMENT ON COLUMN events.event.receive_time IS 'When the server accepted the event, to the millisecond.';
COMMENT ON COLUMN events.event.stored_at IS 'The start of the transaction that stored the event.';
COMMENT ON COLUMN events.event."offset" IS 'With topic and partition: the position of the event in the event log.';
COMMENT ON COLUMN events.event.data_size IS 'The size of the payload in bytes, or 0 if there is none.';
COMMENT ON COLUMN events.event.severity IS 'The OpenTelemetry severity number, from 1 to 24.';
COMMENT ON COLUMN events.event.time_text IS 'The time attribute as it was sent. Null if there was none.';
COMMENT ON COLUMN events.event.data_type_url IS 'The type URL of a payload that was sent as proto_data.';
COMMENT ON COLUMN events.event.principal IS 'The subject of the producer''s token.';
COMMENT ON COLUMN events.event.extensions IS 'The extension attributes, each as its canonical CloudEvents string.';
COMMENT ON COLUMN events.event.data IS 'The payload, byte for byte. Null if there is none.';
COMMENT ON COLUMN events.event.terms IS 'Hashes of the event''s values and words, for the search index. The value 1462569099 marks an incomplete list.';
COMMENT ON COLUMN events.event.data_form IS 'How filters read the payload: j as JSON, t as text, J and T likewise but from readable_data, null not at all.';
COMMENT ON COLUMN events.event.shape IS 'A hash of the event''s type, schema and field names. 0 if unknown.';
COMMENT ON COLUMN events.event.erased_at IS 'When the payload, subject and extensions were erased; null if they were not.';
COMMENT ON COLUMN events.event.readable_data IS 'The payload as filters read it, in UTF-8, if that differs from data. Otherwise null.';

CREATE TABLE events.event_default (
    occurred_at timestamp with time zone CONSTRAINT event_occurred_at_not_null NOT NULL,
    receive_time timestamp with time zone CONSTRAINT event_receive_time_not_null NOT NULL,
    stored_at timestamp with time zone DEFAULT now() CONSTRAINT event_stored_at_not_null NOT NULL,
    "offset" bigint CONSTRAINT event_offset_not_null NOT NULL,
    partition integer CONSTRAINT event_partition_not_null NOT NULL,
    data_size integer CONSTRAINT event_data_size_not_null NOT NULL,
    severity smallint,
    source text CONSTRAINT event_source_not_null NOT NULL COLLATE pg_catalog."C",
    id text CONSTRAINT event_id_not_null NOT NULL COLLATE pg_catalog."C",
    type text CONSTRAINT event_type_not_null NOT NULL COLLATE pg_catalog."C",
    time_text text COLLATE pg_catalog."C",
    subject text COLLATE pg_catalog."C",
    dataschema text COLLATE pg_catalog."C",
    datacontenttype text COLLATE pg_catalog."C",
    data_type_url text COLLATE pg_catalog."C",
    topic text CONSTRAINT event_topic_not_null NOT NULL COLLATE pg_catalog."C",
    principal text CONSTRAINT event_principal_not_null NOT NULL COLLATE pg_catalog."C",
    trace_parent text COLLATE pg_catalog."C",
    trace_state text COLLATE pg_catalog."C",
    tags text[] CONSTRAINT event_tags_not_null NOT NULL COLLATE pg_catalog."C",
    extensions jsonb CONSTRAINT event_extensions_not_null NOT NULL,
    data bytea,
    terms integer[] CONSTRAINT event_terms_not_null NOT NULL,
    data_form "char",
    shape bigint DEFAULT 0 CONSTRAINT event_shape_not_null NOT NULL,
    erased_at timestamp with time zone,
    readable_data bytea
);
ALTER TABLE ONLY events.event_default ALTER COLUMN source SET STATISTICS 300;
ALTER TABLE ONLY events.event_default ALTER COLUMN time_text SET STATISTICS 0;
ALTER TABLE ONLY events.event_default ALTER COLUMN subject SET STATISTICS 300;
ALTER TABLE ONLY events.event_default ALTER COLUMN trace_parent SET STATISTICS 0;
ALTER TABLE ONLY events.event_default ALTER COLUMN trace_state SET STATISTICS 0;
ALTER TABLE ONLY events.event_default ALTER COLUMN tags SET STATISTICS 0;
ALTER TABLE ONLY events.event_default ALTER COLUMN extensions SET STATISTICS 0;
ALTER TABLE ONLY events.event_default ALTER COLUMN data SET STATISTICS 0;
ALTER TABLE ONLY events.event_default ALTER COLUMN terms SET STATISTICS 300;
ALTER TABLE ONLY events.event_default ALTER COLUMN shape SET STATISTICS 0;
ALTER TABLE ONLY events.event_default ALTER COLUMN erased_at SET STATISTICS 0;
ALTER TABLE ONLY events.event_default ALTER COLUMN readable_data SET STATISTICS 0;
COMMENT ON COLUMN events.event_default.occurred_at IS 'The time attribute, truncated to microseconds. For an event without one, receive_time.';
COMMENT ON COLUMN events.event_default.receive_time IS 'When the server accepted the event, to the millisecond.';
COMMENT ON COLUMN events.event_default.stored_at IS 'The start of the transaction that stored the event.';
COMMENT ON COLUMN events.event_default."offset" IS 'With topic and partition: the position of the event in the event log.';
COMMENT ON COLUMN events.event_default.data_size IS 'The size of the payload in bytes, or 0 if there is none.';
COMMENT ON COLUMN events.event_default.severity IS 'The OpenTelemetry severity number, from 1 to 24.';
COMMENT ON COLUMN events.event_default.time_text IS 'The time attribute as it was sent. Null if there was none.';
COMMENT ON COLUMN events.event_default.data_type_url IS 'The type URL of a payload that was sent as proto_data.';
COMMENT ON COLUMN events.event_default.principal IS 'The subject of the producer''s token.';
COMMENT ON COLUMN events.event_default.extensions IS 'The extension attributes, each as its canonical CloudEvents string.';
COMMENT ON COLUMN events.event_default.data IS 'The payload, byte for byte. Null if there is none.';
COMMENT ON COLUMN events.event_default.terms IS 'Hashes of the event''s values and words, for the search index. The value 1462569099 marks an incomplete list.';
COMMENT ON COLUMN events.event_default.data_form IS 'How filters can read the payload: j as JSON, t as text, null not at all.';
COMMENT ON COLUMN events.event_default.shape IS 'A hash of the event''s type, schema and field names. 0 if unknown.';

CREATE TABLE events.log_floor (
    next_offset bigint NOT NULL,
    receive_time timestamp with time zone NOT NULL,
    partition integer NOT NULL,
    topic text NOT NULL COLLATE pg_catalog."C",
    log_since timestamp with time zone DEFAULT '-infinity'::timestamp with time zone NOT NULL
);
COMMENT ON TABLE events.log_floor IS 'How far retention has removed events from each partition of the event log. Some events below next_offset are gone.';
COMMENT ON COLUMN events.log_floor.next_offset IS 'The offset after the last removed event.';
COMMENT ON COLUMN events.log_floor.receive_time IS 'When the last removed event was accepted.';
COMMENT ON COLUMN events.log_floor.log_since IS 'The checkpoint''s log_since when this row was written. The row is ignored if they differ.';

CREATE TABLE events.opensearch_day (
    day integer NOT NULL,
    sources text[] COLLATE pg_catalog."C"
);
COMMENT ON TABLE events.opensearch_day IS 'The sources that may have documents in the long index of a day. A worker adds a source before it writes the first, and no short part may then begin for that source and day.';
COMMENT ON COLUMN events.opensearch_day.day IS 'In days since 1970.';
COMMENT ON COLUMN events.opensearch_day.sources IS 'Null if they are too many to list.';

CREATE TABLE events.opensearch_grouping (
    is_only boolean DEFAULT true NOT NULL,
    version uuid DEFAULT gen_random_uuid() NOT NULL,
    CONSTRAINT opensearch_grouping_is_only_check CHECK (is_only)
);
COMMENT ON TABLE events.opensearch_grouping IS 'Has one row once the events in OpenSearch have row groups, apart from their stale times.';
COMMENT ON COLUMN events.opensearch_grouping.version IS 'Changes when an erasure meets a document that is not committed. A worker that read the document earlier then inserts no group.';

CREATE TABLE events.opensearch_index (
    id integer NOT NULL,
    name text NOT NULL COLLATE pg_catalog."C",
    days int4range NOT NULL,
    removed_index text,
    is_dropped boolean DEFAULT false NOT NULL,
    count_adjustment bigint DEFAULT 0 NOT NULL,
    missing_events bigint DEFAULT 0 NOT NULL,
    pattern text COLLATE pg_catalog."C"
);
COMMENT ON TABLE events.opensearch_index IS 'The OpenSearch indices that hold events.';
COMMENT ON COLUMN events.opensearch_index.name IS 'The alias through which the index is read and written.';
COMMENT ON COLUMN events.opensearch_index.days IS 'The event times that it holds, in days since 1970.';
COMMENT ON COLUMN events.opensearch_index.removed_index IS 'Set once retention has removed its events: the index behind the alias, which is still to be dropped or detached.';
COMMENT ON COLUMN events.opensearch_index.count_adjustment IS 'The index must have this many events more than opensearch_offsets counts. It rises for documents that no commit has counted, and falls when a loss is acknowledged.';
COMMENT ON COLUMN events.opensearch_index.missing_events IS 'How many events the index lacked at the last check, unless that loss was acknowledged.';
COMMENT ON COLUMN events.opensearch_index.pattern IS 'For a short index, the sources whose events it has for one day, as in consumer.short_part. Null for a long index, which has all other events of its days.';

ALTER TABLE events.opensearch_index ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME events.opensearch_index_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE events.opensearch_move (
    is_only boolean DEFAULT true NOT NULL,
    index_prefix text NOT NULL,
    copied bigint DEFAULT 0 NOT NULL,
    erasures bigint[] NOT NULL,
    CONSTRAINT opensearch_move_is_only_check CHECK (is_only)
);
COMMENT ON TABLE events.opensearch_move IS 'Has one row from the start of a move to OpenSearch until only one store has the events.';
COMMENT ON COLUMN events.opensearch_move.copied IS 'The number of events below the segments'' moved_offset.';
COMMENT ON COLUMN events.opensearch_move.erasures IS 'The erasures that have left nothing in either store.';

CREATE TABLE events.opensearch_offsets (
    log bigint NOT NULL,
    committed_at timestamp with time zone NOT NULL,
    partition integer NOT NULL,
    index_name text NOT NULL COLLATE pg_catalog."C",
    topic text NOT NULL COLLATE pg_catalog."C",
    offsets int8range NOT NULL,
    events bigint DEFAULT 0 NOT NULL
)
WITH (fillfactor='50');
COMMENT ON TABLE events.opensearch_offsets IS 'What each partition has committed to each OpenSearch index.';
COMMENT ON COLUMN events.opensearch_offsets.committed_at IS 'The time of the last commit. When it changes, readers refresh the index.';
COMMENT ON COLUMN events.opensearch_offsets.offsets IS 'From the first offset to the last. Those in between can be in other indices.';
COMMENT ON COLUMN events.opensearch_offsets.events IS 'How many documents the commits have added to the index. Weir 0.11 and earlier, a move and a reread do not count theirs.';

CREATE TABLE events.opensearch_stale_time (
    id bigint NOT NULL,
    marked_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    log bigint,
    "offset" bigint,
    partition integer,
    topic text COLLATE pg_catalog."C",
    times int8multirange NOT NULL
);
COMMENT ON TABLE events.opensearch_stale_time IS 'The event times at which the row groups may differ from the documents. Queries read the documents, until a worker has rebuilt the groups.';
COMMENT ON COLUMN events.opensearch_stale_time."offset" IS 'With topic, partition and log: a document at these times that is not committed. The rebuild waits until storing has passed it.';
COMMENT ON COLUMN events.opensearch_stale_time.times IS 'In milliseconds since 1970.';

ALTER TABLE events.opensearch_stale_time ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME events.opensearch_stale_time_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE events.opensearch_store (
    is_only boolean DEFAULT true NOT NULL,
    index_prefix text NOT NULL,
    CONSTRAINT opensearch_store_is_only_check CHECK (is_only)
);
COMMENT ON TABLE events.opensearch_store IS 'Has one row if OpenSearch keeps the events of this installation.';

CREATE TABLE events.rollup (
    hour timestamp with time zone NOT NULL,
    count bigint NOT NULL,
    kind smallint NOT NULL,
    severity smallint NOT NULL,
    value text NOT NULL COLLATE pg_catalog."C"
)
WITH (fillfactor='60');
COMMENT ON TABLE events.rollup IS 'Event counts by hour and severity: in total, by type and by source.';
COMMENT ON COLUMN events.rollup.hour IS 'The start of the UTC hour of occurred_at.';
COMMENT ON COLUMN events.rollup.kind IS '0 counts all events, 1 those of one type, and 2 those of one source.';
COMMENT ON COLUMN events.rollup.severity IS '1 TRACE, 2 DEBUG, 3 INFO, 4 WARN, 5 ERROR, 6 FATAL, or 0 for none.';
COMMENT ON COLUMN events.rollup.value IS 'The type or source. Empty for kind 0, and for the remainder in an hour with too many distinct values.';

CREATE TABLE events.rollup_day (
    day timestamp with time zone NOT NULL,
    count bigint NOT NULL,
    kind smallint NOT NULL,
    severity smallint NOT NULL,
    value text NOT NULL COLLATE pg_catalog."C"
)
WITH (fillfactor='60');
COMMENT ON TABLE events.rollup_day IS 'The counts of events.rollup by day, maintained by triggers.';
COMMENT ON COLUMN events.rollup_day.day IS 'The start of the UTC day.';

CREATE TABLE events.rollup_era (
    era bigint NOT NULL,
    next_offset bigint NOT NULL,
    end_offset bigint,
    since timestamp with time zone NOT NULL,
    until timestamp with time zone DEFAULT 'infinity'::timestamp with time zone NOT NULL,
    summed_at timestamp with time zone,
    partition integer NOT NULL,
    group_id text NOT NULL COLLATE pg_catalog."C",
    topic text NOT NULL COLLATE pg_catalog."C",
    grouped_offset bigint DEFAULT 0 NOT NULL,
    moved_offset bigint DEFAULT 0 NOT NULL
);
COMMENT ON TABLE events.rollup_era IS 'How far rollups and row groups cover each partition of the event log, with one row for each generation of its checkpoint.';
COMMENT ON COLUMN events.rollup_era.next_offset IS 'This generation''s events below this offset are in events.rollup.';
COMMENT ON COLUMN events.rollup_era.end_offset IS 'The end of this generation''s offsets, exclusive. Null for the current generation, which ends at the checkpoint.';
COMMENT ON COLUMN events.rollup_era.since IS 'With until: the range of stored_at of this generation''s events.';
COMMENT ON COLUMN events.rollup_era.summed_at IS 'All events stored before this time are in events.rollup. Null until the rollups first catch up.';
COMMENT ON COLUMN events.rollup_era.grouped_offset IS 'This generation''s events below this offset are in events.row_group.';
COMMENT ON COLUMN events.rollup_era.moved_offset IS 'The rows of the segment below it have been copied to OpenSearch.';

ALTER TABLE events.rollup_era ALTER COLUMN era ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME events.rollup_era_era_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE events.row_group (
    id uuid DEFAULT gen_random_uuid() NOT NULL,
    day timestamp with time zone NOT NULL,
    first_time timestamp with time zone NOT NULL,
    last_time timestamp with time zone NOT NULL,
    events integer NOT NULL,
    least_events integer,
    extensions text[] NOT NULL COLLATE pg_catalog."C",
    terms integer[],
    term_ends integer[],
    times bytea NOT NULL,
    severities bytea NOT NULL,
    types bytea,
    sources bytea,
    subjects bytea,
    tags bytea,
    extension_values bytea[] NOT NULL,
    term_events bytea,
    payload_names text[] COLLATE pg_catalog."C",
    payload_ends integer[],
    payload_columns bytea,
    short_part integer,
    list_names text[] COLLATE pg_catalog."C",
    list_ends integer[],
    list_columns bytea,
    opensearch_index integer,
    payload_bytes bigint,
    is_compressed boolean DEFAULT false NOT NULL,
    is_small boolean DEFAULT false NOT NULL,
    replaced_at timestamp with time zone
)
WITH (autovacuum_vacuum_scale_factor='0.01', toast.autovacuum_vacuum_scale_factor='0.01');
ALTER TABLE ONLY events.row_group ALTER COLUMN times SET STORAGE EXTERNAL;
ALTER TABLE ONLY events.row_group ALTER COLUMN severities SET STORAGE EXTERNAL;
ALTER TABLE ONLY events.row_group ALTER COLUMN types SET STORAGE EXTERNAL;
ALTER TABLE ONLY events.row_group ALTER COLUMN sources SET STORAGE EXTERNAL;
ALTER TABLE ONLY events.row_group ALTER COLUMN subjects SET STORAGE EXTERNAL;
ALTER TABLE ONLY events.row_group ALTER COLUMN tags SET STORAGE EXTERNAL;
ALTER TABLE ONLY events.row_group ALTER COLUMN extension_values SET STORAGE EXTERNAL;
ALTER TABLE ONLY events.row_group ALTER COLUMN term_events SET STORAGE EXTERNAL;
ALTER TABLE ONLY events.row_group ALTER COLUMN payload_columns SET STORAGE EXTERNAL;
ALTER TABLE ONLY events.row_group ALTER COLUMN list_columns SET STORAGE EXTERNAL;
COMMENT ON TABLE events.row_group IS 'The attributes of a few thousand events in columnar form, from which facets are counted.';
COMMENT ON COLUMN events.row_group.day IS 'The start of the UTC day that contains all of its events.';
COMMENT ON COLUMN events.row_group.first_time IS 'With last_time: the earliest and latest occurred_at.';
COMMENT ON COLUMN events.row_group.least_events IS 'Terms that occur in fewer events than this are omitted. Null if no terms are kept, because an event''s terms are incomplete or too many.';
COMMENT ON COLUMN events.row_group.extensions IS 'The names of the extension attributes in extension_values.';
COMMENT ON COLUMN events.row_group.term_ends IS 'For each term, where its entries end in term_events. They start where those of the previous term end.';
COMMENT ON COLUMN events.row_group.types IS 'Null if an event''s value is too long to keep here. The same holds for sources, subjects, tags and each element of extension_values.';
COMMENT ON COLUMN events.row_group.term_events IS 'For each term, the indexes of the events that have it, as two bytes each.';
COMMENT ON COLUMN events.row_group.payload_names IS 'The name of each column in payload_columns: a payload path, or something else that aggregations need.';
COMMENT ON COLUMN events.row_group.payload_ends IS 'Where each column ends in payload_columns. Null if an earlier version built the group, which a worker then replaces.';
COMMENT ON COLUMN events.row_group.payload_columns IS 'The values in the events'' payloads, path by path. It is not compressed as a whole, so that one column can be read alone.';
COMMENT ON COLUMN events.row_group.short_part IS 'The short part that has all of its events, so that the group can expire with them. Null if none of them is in a short part.';
COMMENT ON COLUMN events.row_group.list_names IS 'The name of each column in list_columns: a payload path through an array, or the name that stands in for all other such paths.';
COMMENT ON COLUMN events.row_group.list_ends IS 'Where each column ends in list_columns. Null if an earlier version built the group, which a worker then replaces.';
COMMENT ON COLUMN events.row_group.list_columns IS 'The values in the arrays of the events'' payloads, path by path. It is not compressed as a whole, so that one column can be read alone.';
COMMENT ON COLUMN events.row_group.opensearch_index IS 'The id of the index that has all of its events. Null if PostgreSQL has them.';
COMMENT ON COLUMN events.row_group.payload_bytes IS 'The size of the events'' payloads, if OpenSearch has them. An erasure lowers it.';
COMMENT ON COLUMN events.row_group.is_compressed IS 'Whether each attribute, payload column and list column is compressed by itself, with Zstandard.';
COMMENT ON COLUMN events.row_group.is_small IS 'Whether a worker is to join it with other small groups of its index and day.';
COMMENT ON COLUMN events.row_group.replaced_at IS 'When it was joined into a larger group. It stays a little longer, for the queries that have listed it.';

CREATE TABLE events.short_cleanup (
    day timestamp with time zone NOT NULL
);
COMMENT ON TABLE events.short_cleanup IS 'The days from which the short retention has removed events, and whose keys and small row groups a worker has yet to clean up.';

CREATE TABLE events.timeless_key (
    event_hash uuid NOT NULL,
    occurred_at timestamp with time zone NOT NULL,
    event_id text COLLATE pg_catalog."C",
    claimed_at timestamp with time zone
);
COMMENT ON TABLE events.timeless_key IS 'What identifies an event whatever its time: the source and id of one without a time, or an idempotency key.';
COMMENT ON COLUMN events.timeless_key.event_hash IS 'A hash of the source and id, as in delivery.delivery, or of the source, tenant and idempotency key.';
COMMENT ON COLUMN events.timeless_key.occurred_at IS 'With the source and id: the key of the row in events.event.';
COMMENT ON COLUMN events.timeless_key.event_id IS 'For an idempotency key, the id of the event that has it.';
COMMENT ON COLUMN events.timeless_key.claimed_at IS 'For an idempotency key, when a worker last set out to store its event.';

ALTER TABLE ONLY events.event ATTACH PARTITION events.event_default DEFAULT;

ALTER TABLE ONLY events.committed_offsets
    ADD CONSTRAINT committed_offsets_pkey PRIMARY KEY (topic, partition, log);

ALTER TABLE ONLY events.duplicate
    ADD CONSTRAINT duplicate_pkey PRIMARY KEY (topic, partition, "offset");

ALTER TABLE ONLY events.event
    ADD CONSTRAINT event_pkey PRIMARY KEY (occurred_at, source, id);

ALTER TABLE ONLY events.event_default
    ADD CONSTRAINT event_default_pkey PRIMARY KEY (occurred_at, source, id);

ALTER TABLE ONLY events.log_floor
    ADD CONSTRAINT log_floor_pkey PRIMARY KEY (topic, partition);

ALTER TABLE ONLY events.opensearch_day
    ADD CONSTRAINT opensearch_day_pkey PRIMARY KEY (day);

ALTER TABLE ONLY events.opensearch_grouping
    ADD CONSTRAINT opensearch_grouping_pkey PRIMARY KEY (is_only);

ALTER TABLE ONLY events.opensearch_index
    ADD CONSTRAINT opensearch_index_days EXCLUDE USING gist (days WITH &&) WHERE ((pattern IS NULL));

ALTER TABLE ONLY events.opensearch_index
    ADD CONSTRAINT opensearch_index_pkey PRIMARY KEY (name);

ALTER TABLE ONLY events.opensearch_move
    ADD CONSTRAINT opensearch_move_pkey PRIMARY KEY (is_only);

ALTER TABLE ONLY events.opensearch_offsets
    ADD CONSTRAINT opensearch_offsets_pkey PRIMARY KEY (index_name, topic, partition, log);

ALTER TABLE ONLY events.opensearch_stale_time
    ADD CONSTRAINT opensearch_stale_time_pkey PRIMARY KEY (id);

ALTER TABLE ONLY events.opensearch_store
    ADD CONSTRAINT opensearch_store_pkey PRIMARY KEY (is_only);

ALTER TABLE ONLY events.rollup_day
    ADD CONSTRAINT rollup_day_pkey PRIMARY KEY (kind, value, day, severity);

ALTER TABLE ONLY events.rollup_era
    ADD CONSTRAINT rollup_era_pkey PRIMARY KEY (era);

ALTER TABLE ONLY events.rollup
    ADD CONSTRAINT rollup_pkey PRIMARY KEY (kind, hour, value, severity);

ALTER TABLE ONLY events.row_group
    ADD CONSTRAINT row_group_pkey PRIMARY KEY (id);

ALTER TABLE ONLY events.short_cleanup
    ADD CONSTRAINT short_cleanup_pkey PRIMARY KEY (day);

ALTER TABLE ONLY events.timeless_key
    ADD CONSTRAINT timeless_key_pkey PRIMARY KEY (event_hash);
COMMENT ON INDEX events.committed_offsets_pkey IS 'Finds the row that a batch extends, and the row that says whether a stored document is committed.';

CREATE INDEX duplicate_event_idx ON events.duplicate USING btree (source, id);
COMMENT ON INDEX events.duplicate_event_idx IS 'Finds the duplicates of an event by source and id, for journeys and erasures.';

CREATE INDEX duplicate_first_idx ON events.duplicate USING btree (source, first_id) WHERE (first_id IS NOT NULL);
COMMENT ON INDEX events.duplicate_first_idx IS 'Finds the records that repeated an event''s idempotency key, for journeys and erasures.';
COMMENT ON INDEX events.duplicate_pkey IS 'Finds the duplicates at a position or in a range of offsets, for receipts and the audit.';

CREATE INDEX duplicate_recorded_idx ON events.duplicate USING brin (recorded_at);
COMMENT ON INDEX events.duplicate_recorded_idx IS 'Finds old duplicates for retention, and recent duplicates for erasures.';

CREATE INDEX event_source_idx ON ONLY events.event USING btree (((source || ''::text)), events.day_of(occurred_at));
COMMENT ON INDEX events.event_source_idx IS 'Lists the sources and finds their events, for globs on the source. It indexes an expression, so that the planner cannot choose it to find one event.';

CREATE INDEX event_default_expr_day_of_idx ON events.event_default USING btree (((source || ''::text)), events.day_of(occurred_at));

CREATE INDEX event_skewed_idx ON ONLY events.event USING btree (occurred_at, partition, "offset", receive_time) WHERE events.is_skewed(occurred_at, receive_time);
COMMENT ON INDEX events.event_skewed_idx IS 'Finds the events that were received more than a minute from their time, for searches by receive_time.';

CREATE INDEX event_default_occurred_at_partition_offset_receive_time_idx ON events.event_default USING btree (occurred_at, partition, "offset", receive_time) WHERE events.is_skewed(occurred_at, receive_time);

CREATE INDEX event_page_idx ON ONLY events.event USING btree (occurred_at, partition, "offset", events.short_hash(type), events.short_hash(source), events.short_hash(subject), severity) WHERE (data_size >= 0);
COMMENT ON INDEX events.event_page_idx IS 'Reads a page of a search in either order. It is partial, so a query must say data_size >= 0.';

CREATE INDEX event_default_occurred_at_partition_offset_short_hash_short_idx ON events.event_default USING btree (occurred_at, partition, "offset", events.short_hash(type), events.short_hash(source), events.short_hash(subject), severity) WHERE (data_size >= 0);

CREATE INDEX event_log_idx ON ONLY events.event USING btree (partition, "offset");
COMMENT ON INDEX events.event_log_idx IS 'Reads a partition of the event log from an offset on, for tails, the audit and searches by offset.';

CREATE INDEX event_default_partition_offset_idx ON events.event_default USING btree (partition, "offset");
COMMENT ON INDEX events.event_pkey IS 'Detects a duplicate, and finds an event whose time is known.';

CREATE INDEX event_shape_idx ON ONLY events.event USING btree (shape, events.day_of(occurred_at));
COMMENT ON INDEX events.event_shape_idx IS 'Finds the events of a shape, for searches for a rare field and for globs on the type.';

CREATE INDEX event_default_shape_day_of_idx ON events.event_default USING btree (shape, events.day_of(occurred_at));

CREATE INDEX event_terms_idx ON ONLY events.event USING gin (terms, events.blocks_of(occurred_at, type, source, subject)) WITH (fastupdate='on', gin_pending_list_limit='2097151');
COMMENT ON INDEX events.event_terms_idx IS 'Finds the candidates for a word or a condition with a value, and an event by source and id. The index role merges its pending list, whose limit is so high that storing never does.';

CREATE INDEX event_default_terms_blocks_of_idx ON events.event_default USING gin (terms, events.blocks_of(occurred_at, type, source, subject)) WITH (fastupdate='on', gin_pending_list_limit='2097151');

CREATE INDEX event_receive_idx ON ONLY events.event USING brin (((receive_time AT TIME ZONE 'UTC'::text)), ((stored_at AT TIME ZONE 'UTC'::text))) WITH (autosummarize='on');
COMMENT ON INDEX events.event_receive_idx IS 'Finds whether a table partition has events that were accepted or stored since a given time, for retention. It indexes expressions, so that the planner cannot choose it for searches.';

CREATE INDEX event_default_timezone_timezone1_idx ON events.event_default USING brin (((receive_time AT TIME ZONE 'UTC'::text)), ((stored_at AT TIME ZONE 'UTC'::text))) WITH (autosummarize='on');
COMMENT ON INDEX events.log_floor_pkey IS 'Finds how far retention has removed the events of a partition.';
COMMENT ON INDEX events.opensearch_day_pkey IS 'Finds the days of a batch, and those that a new short part would cover.';
COMMENT ON INDEX events.opensearch_grouping_pkey IS 'Allows only one row.';
COMMENT ON INDEX events.opensearch_index_days IS 'Allows only one long index for each day.';
COMMENT ON INDEX events.opensearch_index_pkey IS 'Finds an OpenSearch index by name.';
COMMENT ON INDEX events.opensearch_move_pkey IS 'Allows only one row.';
COMMENT ON INDEX events.opensearch_offsets_pkey IS 'Finds the rows that a batch extends, and the rows of the indices that a search reads.';
COMMENT ON INDEX events.opensearch_stale_time_pkey IS 'Deletes the rows that a rebuild has taken.';
COMMENT ON INDEX events.opensearch_store_pkey IS 'Allows only one row.';
COMMENT ON INDEX events.rollup_day_pkey IS 'Finds the count to increment, and reads the counts of one value for a range of days.';

CREATE INDEX rollup_era_end_idx ON events.rollup_era USING btree (topic, partition, end_offset) WHERE (end_offset IS NOT NULL);
COMMENT ON INDEX events.rollup_era_end_idx IS 'Finds how far a partition was stored before its checkpoint was reset.';

CREATE UNIQUE INDEX rollup_era_open_idx ON events.rollup_era USING btree (topic, partition) WHERE (end_offset IS NULL);
COMMENT ON INDEX events.rollup_era_open_idx IS 'Finds the current row of a partition, and allows only one.';
COMMENT ON INDEX events.rollup_era_pkey IS 'Finds a row to advance its offsets.';
COMMENT ON INDEX events.rollup_pkey IS 'Finds the count to increment, and reads the counts of one kind for a range of hours.';

CREATE INDEX row_group_day_idx ON events.row_group USING btree (day);
COMMENT ON INDEX events.row_group_day_idx IS 'Finds the row groups of a range of days, for searches, erasures and retention.';
COMMENT ON INDEX events.row_group_pkey IS 'Loads row groups by id.';

CREATE INDEX row_group_replaced_idx ON events.row_group USING btree (replaced_at) WHERE (replaced_at IS NOT NULL);
COMMENT ON INDEX events.row_group_replaced_idx IS 'Finds the joined groups to delete.';

CREATE INDEX row_group_small_idx ON events.row_group USING btree (opensearch_index, day) WHERE is_small;
COMMENT ON INDEX events.row_group_small_idx IS 'Finds the small groups to join.';

CREATE INDEX row_group_totals_idx ON events.row_group USING btree (opensearch_index, day) INCLUDE (events, payload_bytes) WHERE ((opensearch_index IS NOT NULL) AND (replaced_at IS NULL));
COMMENT ON INDEX events.row_group_totals_idx IS 'Adds up the groups of each OpenSearch index and day, to compare them with the documents.';

CREATE INDEX row_group_unfinished_idx ON events.row_group USING btree (day) WHERE (payload_ends IS NULL);
COMMENT ON INDEX events.row_group_unfinished_idx IS 'Lets Weir 0.14 find the newest row groups without payload columns, to rebuild them.';

CREATE INDEX row_group_without_lists_idx ON events.row_group USING btree (day) WHERE (list_ends IS NULL);
COMMENT ON INDEX events.row_group_without_lists_idx IS 'Finds the newest row groups without list columns, to rebuild them.';
COMMENT ON INDEX events.short_cleanup_pkey IS 'Lists a day only once.';
COMMENT ON INDEX events.timeless_key_pkey IS 'Finds the stored event that has an idempotency key, or that has a source and id and no time.';

CREATE INDEX timeless_key_time_idx ON events.timeless_key USING btree (occurred_at);
COMMENT ON INDEX events.timeless_key_time_idx IS 'Finds the keys of expired or erased events.';

ALTER INDEX events.event_source_idx ATTACH PARTITION events.event_default_expr_day_of_idx;

ALTER INDEX events.event_skewed_idx ATTACH PARTITION events.event_default_occurred_at_partition_offset_receive_time_idx;

ALTER INDEX events.event_page_idx ATTACH PARTITION events.event_default_occurred_at_partition_offset_short_hash_short_idx;

ALTER INDEX events.event_log_idx ATTACH PARTITION events.event_default_partition_offset_idx;

ALTER INDEX events.event_pkey ATTACH PARTITION events.event_default_pkey;

ALTER INDEX events.event_shape_idx ATTACH PARTITION events.event_default_shape_day_of_idx;

ALTER INDEX events.event_terms_idx ATTACH PARTITION events.event_default_terms_blocks_of_idx;

ALTER INDEX events.event_receive_idx ATTACH PARTITION events.event_default_timezone_timezone1_idx;

CREATE TRIGGER forget_located BEFORE UPDATE OF commits ON events.committed_offsets FOR EACH ROW WHEN ((new.located_commits = old.located_commits)) EXECUTE FUNCTION events.forget_located();

CREATE TRIGGER note_older_expiry AFTER INSERT ON events.log_floor FOR EACH STATEMENT WHEN ((current_setting('weir.feature_level'::text, true) = '34'::text)) EXECUTE FUNCTION consumer.note_older_expiry();

CREATE TRIGGER rollup_day_delete AFTER DELETE ON events.rollup REFERENCING OLD TABLE AS removed FOR EACH STATEMENT EXECUTE FUNCTION events.add_to_days();

CREATE TRIGGER rollup_day_insert AFTER INSERT ON events.rollup REFERENCING NEW TABLE AS added FOR EACH STATEMENT EXECUTE FUNCTION events.add_to_days();

CREATE TRIGGER rollup_day_truncate AFTER TRUNCATE ON events.rollup FOR EACH STATEMENT EXECUTE FUNCTION events.add_to_days();

CREATE TRIGGER rollup_day_update AFTER UPDATE ON events.rollup REFERENCING OLD TABLE AS removed NEW TABLE AS added FOR EACH STATEMENT EXECUTE FUNCTION events.add_to_days();

ALTER TABLE ONLY events.opensearch_offsets
    ADD CONSTRAINT opensearch_offsets_index_name_fkey FOREIGN KEY (index_name) REFERENCES events.opensearch_index(name) ON DELETE CASCADE;
