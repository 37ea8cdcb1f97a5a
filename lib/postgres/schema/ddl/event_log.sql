-- Generated from migrations/ for reading. To update it, run: npm test -- postgres/schema/schema.test --update

CREATE SCHEMA event_log;

CREATE FUNCTION event_log.append(topic_name text, producer_id bigint, sequence_number bigint, partitions integer[], record_counts integer[], max_timestamps bigint[], contents bytea[]) RETURNS TABLE(written_partition integer, first_offset bigint)
    LANGUAGE plpgsql
    AS $$
declare
  locked integer[] := array(
    select id from event_log.partition where topic = topic_name and partition = any(partitions) order by partition for no key update
  );
begin
  -- After the locks, so that whoever changes the choice can wait for the appends in progress by locking the partitions.
  if admin.use_event_log('postgres') <> 'postgres' then
    raise object_not_in_prerequisite_state using message = 'this installation''s event log is Kafka. Set WEIR_KAFKA_BROKERS';
  end if;

  return query
  select (select partition from event_log.partition where id = partition_id), end_offset - record_count
  from event_log.batch where producer = producer_id and sequence = sequence_number;
  if found then return; end if;

  return query
  with placed as (
    select r.id, r.partition, r.end_offset as first, r.running_max_timestamp, given.position
    from unnest(partitions) with ordinality as given (partition, position)
    join event_log.partition_range as r on r.topic = topic_name and r.partition = given.partition
    where r.id = any(locked)
  ), inserted as (
    insert into event_log.batch (partition_id, record_count, end_offset, max_timestamp, running_max_timestamp, producer, sequence, records)
    select id, record_counts[position], first + record_counts[position], max_timestamps[position],
      greatest(running_max_timestamp, max_timestamps[position]), producer_id, sequence_number, contents[position]
    from placed
  )
  select partition, first from placed;
end $$;
COMMENT ON FUNCTION event_log.append(topic_name text, producer_id bigint, sequence_number bigint, partitions integer[], record_counts integer[], max_timestamps bigint[], contents bytea[]) IS 'Appends one batch to each of the partitions that exist, and returns their first offsets. A repeated call returns the same and writes nothing.';

CREATE FUNCTION event_log.current_server() RETURNS text
    LANGUAGE sql STABLE
    AS $$
  select concat(extract(epoch from pg_postmaster_start_time()), ' ', oid) from pg_database where datname = current_database()
$$;
COMMENT ON FUNCTION event_log.current_server() IS 'Changes when the server restarts, and when another server or a copy of the database takes its place.';

CREATE FUNCTION event_log.delete_dead_letter_copy() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    AS $$
begin
  delete from event_log.dead_letter_copy
  where (topic, partition, "offset") = (old.letter_topic, old.letter_partition, old.letter_offset)
    and row_recorded_at in (old.recorded_at, '-infinity');
  return null;
end $$;

CREATE FUNCTION event_log.guard_unresolved() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
  if exists (
    select from consumer.dead_letter
    where letter_topic = new.topic and letter_partition = new.partition
      and letter_offset >= old.start_offset and letter_offset < new.start_offset and replayed_at is null and resolved_at is null
  ) then
    raise object_not_in_prerequisite_state using message =
      'This version of Weir would delete unresolved dead letters. Upgrade it, or resolve the oldest ones.';
  end if;
  return new;
end $$;

CREATE FUNCTION event_log.record_server_change() RETURNS void
    LANGUAGE sql
    AS $$
  insert into event_log.server_change (server, changed_at, passed)
  select event_log.current_server(),
    greatest(clock_timestamp(), (select max(changed_at) + interval '1 ms' from event_log.server_change)),
    (
      select coalesce(jsonb_object_agg(partition, passed::text), '{}') from (
        select c.partition, max(greatest(c.high_water, era.end_offset, 0)) as passed
        from consumer.checkpoint as c
        left join events.rollup_era as era on era.topic = c.topic and era.partition = c.partition and era.since >= c.log_since
        where c.topic = 'postgres~events' group by c.partition
      ) as partitions
    )
  where not exists (select from event_log.server_change where server = event_log.current_server())
  on conflict do nothing
$$;
COMMENT ON FUNCTION event_log.record_server_change() IS 'Adds the row of the current server, unless it exists.';

CREATE TABLE event_log.assignment (
    id integer NOT NULL,
    group_id text NOT NULL,
    topic text NOT NULL,
    partition integer NOT NULL,
    committed_offset bigint,
    owner text,
    epoch bigint DEFAULT 0 NOT NULL,
    lease_until timestamp with time zone
)
WITH (fillfactor='20');
COMMENT ON TABLE event_log.assignment IS 'For each consumer group and partition, the member that leases it and the committed offset.';

ALTER TABLE event_log.assignment ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME event_log.assignment_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE event_log.batch (
    partition_id integer NOT NULL,
    record_count integer NOT NULL,
    end_offset bigint NOT NULL,
    max_timestamp bigint NOT NULL,
    running_max_timestamp bigint NOT NULL,
    producer bigint NOT NULL,
    sequence bigint NOT NULL,
    appended_at timestamp with time zone DEFAULT now() NOT NULL,
    records bytea NOT NULL
)
WITH (toast_tuple_target='8160', vacuum_truncate=off, autovacuum_vacuum_scale_factor='0.05');
ALTER TABLE ONLY event_log.batch ALTER COLUMN records SET STORAGE EXTERNAL;
COMMENT ON TABLE event_log.batch IS 'The records that one append wrote to one partition. Rows are never updated.';
COMMENT ON COLUMN event_log.batch.end_offset IS 'One past the offset of the last record.';
COMMENT ON COLUMN event_log.batch.max_timestamp IS 'The latest timestamp of the records, in milliseconds since 1970.';
COMMENT ON COLUMN event_log.batch.running_max_timestamp IS 'The same for this batch and all before it. It never decreases, so a binary search can find a time.';
COMMENT ON COLUMN event_log.batch.records IS 'In the format of event-log/postgres/batch-format.ts.';

CREATE TABLE event_log.dead_letter_copy (
    topic text NOT NULL COLLATE pg_catalog."C",
    partition integer NOT NULL,
    "offset" bigint NOT NULL,
    record bytea NOT NULL,
    row_recorded_at timestamp with time zone NOT NULL
);
COMMENT ON TABLE event_log.dead_letter_copy IS 'The records of unresolved dead letters, by their position in the dead-letter topic of either log.';
COMMENT ON COLUMN event_log.dead_letter_copy.record IS 'A batch of one, in the format of event-log/postgres/batch-format.ts.';
COMMENT ON COLUMN event_log.dead_letter_copy.row_recorded_at IS 'The recorded_at of its row in consumer.dead_letter, because Kafka can reuse an offset. It is -infinity if Weir 0.12 or older made the copy.';

CREATE TABLE event_log.member (
    id text NOT NULL,
    group_id text NOT NULL,
    topic text NOT NULL,
    client_id text NOT NULL,
    host text NOT NULL,
    alive_until timestamp with time zone NOT NULL
);
COMMENT ON TABLE event_log.member IS 'The members of the consumer groups. One that has missed its heartbeats no longer counts, and is deleted by the next that joins.';

CREATE TABLE event_log.partition (
    id integer NOT NULL,
    topic text NOT NULL,
    partition integer NOT NULL,
    start_offset bigint DEFAULT 0 NOT NULL
);
COMMENT ON TABLE event_log.partition IS 'The partitions of each topic. An append locks their rows but does not update them, so a long snapshot cannot slow it down.';
COMMENT ON COLUMN event_log.partition.start_offset IS 'Retention has deleted the records below this offset.';

ALTER TABLE event_log.partition ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME event_log.partition_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE VIEW event_log.partition_range AS
 SELECT p.id,
    p.topic,
    p.partition,
    p.start_offset,
    COALESCE(last.end_offset, p.start_offset) AS end_offset,
    last.running_max_timestamp
   FROM (event_log.partition p
     LEFT JOIN LATERAL ( SELECT batch.end_offset,
            batch.running_max_timestamp
           FROM event_log.batch
          WHERE ((batch.partition_id = p.id) AND (batch.end_offset > p.start_offset))
          ORDER BY batch.end_offset DESC
         LIMIT 1) last ON (true));
COMMENT ON VIEW event_log.partition_range IS 'Each partition with its first offset, and the offset that its next record gets.';

CREATE TABLE event_log.server_change (
    changed_at timestamp with time zone NOT NULL,
    server text NOT NULL COLLATE pg_catalog."C",
    passed jsonb NOT NULL
);
COMMENT ON TABLE event_log.server_change IS 'How far the events topic had been stored each time that Weir found its database restarted, or on another server. A tail that had read further has read events that were lost.';
COMMENT ON COLUMN event_log.server_change.changed_at IS 'When Weir noticed the change. It is at least a millisecond later than the change before.';
COMMENT ON COLUMN event_log.server_change.server IS 'What event_log.current_server() returned after the change.';
COMMENT ON COLUMN event_log.server_change.passed IS 'For each partition, the offset below which every record had been processed, as text.';

CREATE TABLE event_log.topic (
    name text NOT NULL,
    id uuid DEFAULT gen_random_uuid() NOT NULL,
    retention_ms bigint NOT NULL,
    restored_at timestamp with time zone
);
COMMENT ON TABLE event_log.topic IS 'The topics of the event log, if it is in PostgreSQL.';
COMMENT ON COLUMN event_log.topic.id IS 'Changes if the topic is recreated.';
COMMENT ON COLUMN event_log.topic.restored_at IS 'When `weir restore` last ran. Offsets that were seen before then may now be those of other records.';

ALTER TABLE ONLY event_log.assignment
    ADD CONSTRAINT assignment_group_id_topic_partition_key UNIQUE (group_id, topic, partition);

ALTER TABLE ONLY event_log.assignment
    ADD CONSTRAINT assignment_pkey PRIMARY KEY (id);

ALTER TABLE ONLY event_log.batch
    ADD CONSTRAINT batch_pkey PRIMARY KEY (partition_id, end_offset);

ALTER TABLE ONLY event_log.dead_letter_copy
    ADD CONSTRAINT dead_letter_copy_pkey PRIMARY KEY (topic, partition, "offset", row_recorded_at);

ALTER TABLE ONLY event_log.member
    ADD CONSTRAINT member_pkey PRIMARY KEY (id);

ALTER TABLE ONLY event_log.partition
    ADD CONSTRAINT partition_pkey PRIMARY KEY (id);

ALTER TABLE ONLY event_log.partition
    ADD CONSTRAINT partition_topic_partition_key UNIQUE (topic, partition);

ALTER TABLE ONLY event_log.server_change
    ADD CONSTRAINT server_change_pkey PRIMARY KEY (server);

ALTER TABLE ONLY event_log.topic
    ADD CONSTRAINT topic_pkey PRIMARY KEY (name);
COMMENT ON INDEX event_log.assignment_group_id_topic_partition_key IS 'Lists the partitions of a consumer group, and allows only one row for each partition.';
COMMENT ON INDEX event_log.assignment_pkey IS 'Finds an assignment to renew or release its lease.';

CREATE INDEX batch_append_idx ON event_log.batch USING btree (producer, sequence);
COMMENT ON INDEX event_log.batch_append_idx IS 'Finds what an earlier attempt of an append has written.';
COMMENT ON INDEX event_log.batch_pkey IS 'Reads a partition from an offset on, and finds its end.';
COMMENT ON INDEX event_log.dead_letter_copy_pkey IS 'Finds the copy of a dead letter, and reads the copies from a position in the dead-letter topic on.';
COMMENT ON INDEX event_log.member_pkey IS 'Finds a member''s row for its heartbeat.';
COMMENT ON INDEX event_log.partition_pkey IS 'Finds a partition by its id, by which batches refer to it.';
COMMENT ON INDEX event_log.partition_topic_partition_key IS 'Finds a topic''s partitions, in the order in which an append locks them.';
COMMENT ON INDEX event_log.server_change_pkey IS 'Finds whether the current server has a row, and allows it only one.';

CREATE INDEX server_change_time_idx ON event_log.server_change USING btree (changed_at);
COMMENT ON INDEX event_log.server_change_time_idx IS 'Finds the latest change, for each lookup of the consumer group''s progress.';
COMMENT ON INDEX event_log.topic_pkey IS 'Finds a topic by name.';

CREATE TRIGGER guard_unresolved BEFORE UPDATE OF start_offset ON event_log.partition FOR EACH ROW WHEN ((current_setting('weir.feature_level'::text, true) = '13'::text)) EXECUTE FUNCTION event_log.guard_unresolved();

ALTER TABLE ONLY event_log.partition
    ADD CONSTRAINT partition_topic_fkey FOREIGN KEY (topic) REFERENCES event_log.topic(name) ON DELETE CASCADE;
