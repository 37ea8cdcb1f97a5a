-- Generated from migrations/ for reading. To update it, run: npm test -- postgres/schema/schema.test --update

CREATE SCHEMA consumer;

CREATE FUNCTION consumer.advance_dead_letter_version() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
  perform nextval('consumer.dead_letter_version');
  return null;
end $$;

CREATE FUNCTION consumer.check_assumption(holds boolean, change text) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  if holds is not true then
    raise sqlstate 'WR001' using
      message = format('Weir repeats this transaction, because %s. No action is needed.', change);
  end if;
end $$;

CREATE FUNCTION consumer.estimate_expired_receive_time() RETURNS void
    LANGUAGE sql
    AS $$
  insert into consumer.expired_receive_time as known (latest, retention)
  select latest, retention
  from unnest(array['long', 'short']) as retention, greatest(
    (select max(receive_time) from events.log_floor),
    (select max(replayed_at) from consumer.replay join events.log_floor as floor
      on floor.topic = to_topic and floor.partition = to_partition and to_offset < next_offset),
    (select max(cutoff) from consumer.retention),
    (select max(log_since) from consumer.checkpoint)
  ) as latest
  where isfinite(latest)
  on conflict (retention) do update set latest = greatest(known.latest, excluded.latest)
$$;
COMMENT ON FUNCTION consumer.estimate_expired_receive_time() IS 'Raises consumer.expired_receive_time to an upper bound, for the expiries of Weir 0.14 and earlier, which record none.';

CREATE FUNCTION consumer.forget_last_record() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
  new.last_record_offset := null;
  new.last_record_checksum := null;
  return new;
end $$;
COMMENT ON FUNCTION consumer.forget_last_record() IS 'Clears a checkpoint''s last record when the checkpoint accepts another log, as a restart, a takeover or an operator''s SQL can make it do.';

CREATE FUNCTION consumer.forget_leader_epoch() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
  new.leader_epoch := null;
  new.epoch_end := null;
  new.written_epoch := null;
  new.written_from := null;
  return new;
end $$;
COMMENT ON FUNCTION consumer.forget_leader_epoch() IS 'Clears the remembered leader when the partition belongs to another log, or ends before the end that this leader reported.';

CREATE FUNCTION consumer.note_older_expiry() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
  perform consumer.estimate_expired_receive_time();
  return null;
end $$;

CREATE FUNCTION consumer.open_loss_period(lost_topic text, watermark timestamp with time zone, is_replaced boolean) RETURNS timestamp with time zone
    LANGUAGE plpgsql
    AS $$
declare
  start timestamptz := coalesce(watermark, '-infinity');
begin
  while exists (select from consumer.loss_period where topic = lost_topic and since = start and acknowledged_at is not null) loop
    start := case when isfinite(start) then start - interval '1 microsecond' else 'epoch' end;
  end loop;
  insert into consumer.loss_period as known (topic, since, until, is_log_replaced) values (lost_topic, start, clock_timestamp(), is_replaced)
  on conflict (topic, since) do update
  set until = excluded.until, acknowledged_at = null, is_log_replaced = known.is_log_replaced or is_replaced;
  return start;
end $$;

CREATE FUNCTION consumer.record_failover_loss(lost_topic text, lost_at timestamp with time zone) RETURNS boolean
    LANGUAGE plpgsql STRICT
    AS $$
declare
  start timestamptz;
begin
  -- Every process that has lost a write reports the same failover.
  perform from event_log.topic where name = lost_topic for no key update;
  if exists (select from consumer.loss_period where topic = lost_topic and is_failover and until >= lost_at) then
    return false;
  end if;
  start := consumer.open_loss_period(lost_topic, (
    select max(appended_at) - interval '1 minute' from event_log.partition as p, lateral (
      select appended_at from event_log.batch
      where partition_id = p.id and appended_at < lost_at - interval '1 minute' order by end_offset desc limit 1
    ) as survivor
    where p.topic = lost_topic
  ), true);
  update consumer.loss_period set is_failover = true, until = greatest(until, lost_at) where topic = lost_topic and since = start;
  return true;
end $$;
COMMENT ON FUNCTION consumer.record_failover_loss(lost_topic text, lost_at timestamp with time zone) IS 'Opens a loss period for an append that was made at lost_at and is missing. Returns false if a period already covers it.';

CREATE FUNCTION consumer.record_loss(lost_topic text, lost_partition integer, lost_from bigint, lost_to bigint) RETURNS void
    LANGUAGE sql
    AS $$
  insert into consumer.lost_offsets as known (topic, since, partition, from_offset, to_offset, count)
  values (
    lost_topic, consumer.open_loss_period(lost_topic, (select stored_until from consumer.watermark where topic = lost_topic), false),
    lost_partition, lost_from, lost_to, lost_to - lost_from)
  on conflict (topic, since, partition) do update
  set from_offset = least(known.from_offset, excluded.from_offset), to_offset = greatest(known.to_offset, excluded.to_offset),
    count = known.count + excluded.count
$$;

CREATE FUNCTION consumer.record_loss_period() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
  -- What was seen of the old log says nothing about the new one.
  delete from consumer.log_partition where topic = new.topic and partition = new.partition;
  perform consumer.open_loss_period(new.topic, (select stored_until from consumer.watermark where topic = new.topic), true);
  return null;
end $$;
COMMENT ON FUNCTION consumer.record_loss_period() IS 'Opens a loss period at the watermark when a checkpoint accepts a recreated or truncated log.';

CREATE FUNCTION consumer.record_lost_skip() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
  if tg_op = 'UPDATE' and new.recorded_at = old.recorded_at then
    if new.to_offset > old.to_offset then
      perform consumer.record_loss(new.topic, new.partition, old.to_offset, new.to_offset);
    end if;
  -- Reading a range again inserts the rest of an older skip with its original time.
  elsif new.recorded_at >= now() then
    perform consumer.record_loss(new.topic, new.partition, new.from_offset, new.to_offset);
  end if;
  return null;
end $$;
COMMENT ON FUNCTION consumer.record_lost_skip() IS 'Adds the offsets that a checkpoint skips as LOST to a loss period.';

CREATE FUNCTION consumer.record_server_change() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
  perform event_log.record_server_change();
  return null;
end $$;
COMMENT ON FUNCTION consumer.record_server_change() IS 'Records a change of server when a worker takes over a partition of the log in this database, before it stores a record with a reused offset.';

CREATE TABLE consumer.checkpoint (
    next_offset bigint,
    high_water bigint,
    epoch bigint NOT NULL,
    generation bigint DEFAULT 1 NOT NULL,
    records bigint DEFAULT 0 NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL,
    partition integer NOT NULL,
    group_id text NOT NULL COLLATE pg_catalog."C",
    topic text NOT NULL COLLATE pg_catalog."C",
    owner text NOT NULL,
    log_id text COLLATE pg_catalog."C",
    log_since timestamp with time zone DEFAULT '-infinity'::timestamp with time zone NOT NULL,
    last_record_offset bigint,
    last_record_checksum integer,
    CONSTRAINT checkpoint_high_water CHECK (((next_offset IS NULL) OR ((next_offset >= 0) AND (high_water IS NOT NULL) AND (high_water >= next_offset))))
)
WITH (fillfactor='50');
COMMENT ON TABLE consumer.checkpoint IS 'How far a consumer group has stored each partition of the event log, and which worker may continue.';
COMMENT ON COLUMN consumer.checkpoint.next_offset IS 'The next offset to read. It never decreases within a generation. Null before the first batch.';
COMMENT ON COLUMN consumer.checkpoint.high_water IS 'The highest next_offset so far. It decreases only if the topic is recreated or truncated.';
COMMENT ON COLUMN consumer.checkpoint.epoch IS 'The fencing token. Each takeover of the partition increments it, and each write checks it.';
COMMENT ON COLUMN consumer.checkpoint.generation IS 'Incremented when an operator moves the group''s offsets.';
COMMENT ON COLUMN consumer.checkpoint.records IS 'The number of records consumed, including those read more than once.';
COMMENT ON COLUMN consumer.checkpoint.owner IS 'The worker that last took over the partition.';
COMMENT ON COLUMN consumer.checkpoint.log_id IS 'The id of the topic in the event log. If null, the next read sets it. If empty, the log ends below next_offset, and the partition is stopped until an operator acts.';
COMMENT ON COLUMN consumer.checkpoint.log_since IS 'When reading the current log began. Older rows with the same offsets are from before the topic was recreated or truncated.';
COMMENT ON COLUMN consumer.checkpoint.last_record_offset IS 'The offset of the last record that the checkpoint has passed in this log. Null if it is not known.';
COMMENT ON COLUMN consumer.checkpoint.last_record_checksum IS 'The checksum of that record. If the log has a different record there, it has gone backwards and reused its offsets.';

CREATE TABLE consumer.control (
    revision bigint DEFAULT 1 NOT NULL,
    changed_at timestamp with time zone DEFAULT now() NOT NULL,
    group_id text NOT NULL COLLATE pg_catalog."C",
    desired text NOT NULL COLLATE pg_catalog."C",
    changed_by text NOT NULL COLLATE pg_catalog."C",
    CONSTRAINT control_desired CHECK ((desired = ANY (ARRAY['RUNNING'::text, 'PAUSED'::text, 'STOPPED'::text, 'RESTARTING'::text])))
);
COMMENT ON TABLE consumer.control IS 'The desired state of each consumer group. A group without a row is running.';
COMMENT ON COLUMN consumer.control.revision IS 'Incremented by each change.';
COMMENT ON COLUMN consumer.control.changed_by IS 'The subject of the token that made the last change.';

CREATE TABLE consumer.dead_letter (
    "time" timestamp with time zone NOT NULL,
    record_time timestamp with time zone NOT NULL,
    event_time timestamp with time zone,
    replayed_at timestamp with time zone,
    "offset" bigint NOT NULL,
    letter_offset bigint,
    partition integer NOT NULL,
    letter_partition integer,
    attempt integer NOT NULL,
    replays integer DEFAULT 0 NOT NULL,
    value_size integer,
    group_id text NOT NULL COLLATE pg_catalog."C",
    topic text NOT NULL COLLATE pg_catalog."C",
    letter_topic text NOT NULL COLLATE pg_catalog."C",
    reason text NOT NULL COLLATE pg_catalog."C",
    detail text NOT NULL COLLATE pg_catalog."C",
    source text COLLATE pg_catalog."C",
    id text COLLATE pg_catalog."C",
    type text COLLATE pg_catalog."C",
    subject text COLLATE pg_catalog."C",
    principal text COLLATE pg_catalog."C",
    preview bytea,
    recorded_at timestamp with time zone DEFAULT now() NOT NULL,
    resolved_at timestamp with time zone,
    first_offset bigint,
    first_partition integer,
    resolved_by text COLLATE pg_catalog."C",
    resolve_note text COLLATE pg_catalog."C",
    erased_at timestamp with time zone,
    tenant text
)
WITH (fillfactor='50');
COMMENT ON TABLE consumer.dead_letter IS 'An index of the records that could not be stored. The dead-letter topic has their full content.';
COMMENT ON COLUMN consumer.dead_letter."time" IS 'When the record became a dead letter.';
COMMENT ON COLUMN consumer.dead_letter.record_time IS 'The timestamp of the original record in the event log.';
COMMENT ON COLUMN consumer.dead_letter.event_time IS 'With source, id, type and subject: the event''s attributes, if they could be read. Those are truncated to 1024, 512, 256 and 1024 bytes.';
COMMENT ON COLUMN consumer.dead_letter.replayed_at IS 'The time of the last replay. Null if there was none.';
COMMENT ON COLUMN consumer.dead_letter."offset" IS 'With topic and partition: the position of the original record in the event log.';
COMMENT ON COLUMN consumer.dead_letter.letter_offset IS 'With letter_topic and letter_partition: the position in the dead-letter topic. Null if unknown.';
COMMENT ON COLUMN consumer.dead_letter.attempt IS '0 for an original record, and n for its nth replay.';
COMMENT ON COLUMN consumer.dead_letter.replays IS 'The number of times that this dead letter was replayed.';
COMMENT ON COLUMN consumer.dead_letter.value_size IS 'The size of the record''s value in bytes. Null if it has no value.';
COMMENT ON COLUMN consumer.dead_letter.detail IS 'A message that says what was wrong.';
COMMENT ON COLUMN consumer.dead_letter.principal IS 'The subject of the producer''s token, if the record has one.';
COMMENT ON COLUMN consumer.dead_letter.preview IS 'Up to the first 512 bytes of the record''s value.';
COMMENT ON COLUMN consumer.dead_letter.recorded_at IS 'The start of the transaction that inserted this row.';
COMMENT ON COLUMN consumer.dead_letter.resolved_at IS 'When it was dismissed or superseded. A dead letter is unresolved while this and replayed_at are null.';
COMMENT ON COLUMN consumer.dead_letter.first_offset IS 'With first_partition: the first dead letter of the same record, if this one is a failed replay.';
COMMENT ON COLUMN consumer.dead_letter.resolved_by IS 'The subject of the token that dismissed it. Null if it was superseded.';
COMMENT ON COLUMN consumer.dead_letter.erased_at IS 'When it was erased. The row then only accounts for its offset, and is neither listed nor replayed.';
COMMENT ON COLUMN consumer.dead_letter.tenant IS 'The tenant of a conflict, or of an event that the store rejected. Erasing an event clears a conflict with it only if both have the same tenant.';

CREATE SEQUENCE consumer.dead_letter_version
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
COMMENT ON SEQUENCE consumer.dead_letter_version IS 'Advances with each statement that writes consumer.dead_letter, so that periodic work can skip an unchanged table. Its value is never stored.';

CREATE TABLE consumer.expired_range (
    log_since timestamp with time zone NOT NULL,
    from_offset bigint NOT NULL,
    to_offset bigint NOT NULL,
    partition integer NOT NULL,
    topic text NOT NULL COLLATE pg_catalog."C"
);
COMMENT ON TABLE consumer.expired_range IS 'Offsets whose events were stored, and which retention has removed or is about to. Kept while the event log has the records.';
COMMENT ON COLUMN consumer.expired_range.log_since IS 'Identifies the log, as in consumer.checkpoint.';
COMMENT ON COLUMN consumer.expired_range.to_offset IS 'One past the last offset.';

CREATE TABLE consumer.expired_receive_time (
    latest timestamp with time zone NOT NULL,
    retention text NOT NULL COLLATE pg_catalog."C",
    CONSTRAINT expired_receive_time_retention_check CHECK ((retention = ANY (ARRAY['long'::text, 'short'::text])))
);
COMMENT ON TABLE consumer.expired_receive_time IS 'For each kind of retention, when the last of the events that it has removed was received, if that was after the end of its period. Otherwise it can be earlier.';

CREATE TABLE consumer.expired_time (
    expired_before timestamp with time zone NOT NULL,
    had_events boolean NOT NULL
);
COMMENT ON TABLE consumer.expired_time IS 'Times before which retention has removed all events, or is about to. Unlike the oldest period of the store, they do not go back when a late event arrives. Rows are kept forever.';
COMMENT ON COLUMN consumer.expired_time.had_events IS 'True for the end of a period that had events. False for the start of the retention period, which does not depend on any event.';

CREATE TABLE consumer.foreign_letter (
    "time" timestamp with time zone NOT NULL,
    "offset" bigint NOT NULL,
    partition integer NOT NULL,
    value_size integer,
    topic text NOT NULL COLLATE pg_catalog."C",
    why text NOT NULL COLLATE pg_catalog."C",
    key_preview bytea,
    preview bytea
);
COMMENT ON TABLE consumer.foreign_letter IS 'Records in a dead-letter topic that are not in Weir''s dead-letter format.';
COMMENT ON COLUMN consumer.foreign_letter."time" IS 'The timestamp of the record in the event log.';
COMMENT ON COLUMN consumer.foreign_letter.why IS 'A message that says why it could not be read as a dead letter.';

CREATE TABLE consumer.letter_scan (
    next_offset bigint NOT NULL,
    began_at timestamp with time zone DEFAULT now() NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL,
    partition integer NOT NULL,
    topic text NOT NULL COLLATE pg_catalog."C"
);
COMMENT ON TABLE consumer.letter_scan IS 'How far consumer.dead_letter has been reconciled with the dead-letter topic. Without a row, a scan starts at the earliest offset.';
COMMENT ON COLUMN consumer.letter_scan.began_at IS 'When the current scan started. The next one starts a day later.';

CREATE TABLE consumer.log_partition (
    unread_from bigint NOT NULL,
    adopted_to bigint NOT NULL,
    end_offset bigint NOT NULL,
    partition integer NOT NULL,
    topic text NOT NULL COLLATE pg_catalog."C",
    log_id text COLLATE pg_catalog."C",
    leader_epoch integer,
    epoch_end bigint,
    written_epoch integer,
    written_from bigint
);
COMMENT ON TABLE consumer.log_partition IS 'What Weir has seen of each partition of a Kafka topic, so that it notices when unread records disappear.';
COMMENT ON COLUMN consumer.log_partition.unread_from IS 'Deleting the offsets below this one loses nothing. They were already gone when Weir first saw the partition, or a checkpoint had passed them.';
COMMENT ON COLUMN consumer.log_partition.adopted_to IS 'If the partition had no checkpoint when Weir first saw it, its end at that time. Gaps below it may be older than the installation.';
COMMENT ON COLUMN consumer.log_partition.end_offset IS 'The highest log end offset that Weir has seen.';
COMMENT ON COLUMN consumer.log_partition.log_id IS 'The id of the topic. Null if the brokers have no topic ids.';
COMMENT ON COLUMN consumer.log_partition.leader_epoch IS 'The epoch of the last leader whose log was checked for losses. Null if no client has reported an epoch.';
COMMENT ON COLUMN consumer.log_partition.epoch_end IS 'The highest end that the leader of that epoch has reported. It can be below end_offset, which is also raised without an epoch.';
COMMENT ON COLUMN consumer.log_partition.written_epoch IS 'The newest leader epoch that is known to have records. A leader whose log lacks this epoch has lost them.';
COMMENT ON COLUMN consumer.log_partition.written_from IS 'The first offset that is known to be in written_epoch.';

CREATE TABLE consumer.loss_period (
    topic text NOT NULL,
    since timestamp with time zone NOT NULL,
    until timestamp with time zone NOT NULL,
    acknowledged_at timestamp with time zone,
    is_log_replaced boolean DEFAULT true NOT NULL,
    is_failover boolean DEFAULT false NOT NULL
);
COMMENT ON TABLE consumer.loss_period IS 'Events that were accepted in this period may have left the event log before they were stored.';
COMMENT ON COLUMN consumer.loss_period.since IS 'The watermark at the time. If there was none, -infinity or a time at the start of 1970.';
COMMENT ON COLUMN consumer.loss_period.is_log_replaced IS 'The topic was recreated or truncated, so Weir cannot count the lost records.';
COMMENT ON COLUMN consumer.loss_period.is_failover IS 'The log is in this database, and lost its newest records in a failover or a restore. is_log_replaced is then true as well, because the lost records cannot be counted.';

CREATE TABLE consumer.lost_offsets (
    from_offset bigint NOT NULL,
    to_offset bigint NOT NULL,
    count bigint NOT NULL,
    since timestamp with time zone NOT NULL,
    partition integer NOT NULL,
    topic text NOT NULL
);
COMMENT ON TABLE consumer.lost_offsets IS 'The offsets that each partition lost in a loss period. Unlike skips, these rows never expire.';
COMMENT ON COLUMN consumer.lost_offsets.to_offset IS 'One past the last lost offset.';
COMMENT ON COLUMN consumer.lost_offsets.count IS 'How many offsets of the range were lost. Compaction leaves records between them.';

CREATE TABLE consumer.member (
    started_at timestamp with time zone NOT NULL,
    heartbeat_at timestamp with time zone DEFAULT now() NOT NULL,
    revision bigint NOT NULL,
    generation bigint NOT NULL,
    records bigint NOT NULL,
    group_id text NOT NULL COLLATE pg_catalog."C",
    worker text NOT NULL COLLATE pg_catalog."C",
    member_id text NOT NULL COLLATE pg_catalog."C",
    state text NOT NULL COLLATE pg_catalog."C",
    error text NOT NULL COLLATE pg_catalog."C",
    partitions integer[] NOT NULL
)
WITH (fillfactor='50');
COMMENT ON TABLE consumer.member IS 'The workers of each consumer group, as of their last heartbeat.';
COMMENT ON COLUMN consumer.member.revision IS 'The revision of consumer.control that the worker is applying, or 0.';
COMMENT ON COLUMN consumer.member.generation IS 'The generation of the checkpoints that the worker last wrote, or 0.';
COMMENT ON COLUMN consumer.member.records IS 'The number of records that the worker has stored since it started.';
COMMENT ON COLUMN consumer.member.worker IS 'A unique name for the process, which includes its host.';
COMMENT ON COLUMN consumer.member.member_id IS 'Its latest member id in the event log. Empty until it joins the group.';
COMMENT ON COLUMN consumer.member.error IS 'Why the worker is not consuming, or its last error. Empty if there is none.';

CREATE TABLE consumer.replay (
    replayed_at timestamp with time zone DEFAULT now() NOT NULL,
    "offset" bigint NOT NULL,
    to_offset bigint NOT NULL,
    partition integer NOT NULL,
    to_partition integer NOT NULL,
    attempt integer NOT NULL,
    group_id text NOT NULL COLLATE pg_catalog."C",
    topic text NOT NULL COLLATE pg_catalog."C",
    to_topic text NOT NULL COLLATE pg_catalog."C",
    principal text NOT NULL COLLATE pg_catalog."C",
    cause text NOT NULL COLLATE pg_catalog."C"
);
COMMENT ON TABLE consumer.replay IS 'One row for each time that a dead letter was published again.';
COMMENT ON COLUMN consumer.replay.replayed_at IS 'The start of the transaction that inserted this row, after the event log had acknowledged the record.';
COMMENT ON COLUMN consumer.replay."offset" IS 'With group_id, topic and partition: the key of the dead letter.';
COMMENT ON COLUMN consumer.replay.to_offset IS 'With to_topic and to_partition: the position of the new record in the event log.';
COMMENT ON COLUMN consumer.replay.attempt IS '1 for the first replay of a record, 2 for the second, and so on.';
COMMENT ON COLUMN consumer.replay.principal IS 'The subject of the token that requested the replay.';
COMMENT ON COLUMN consumer.replay.cause IS 'What requested the replay: auditEntries/{id} or redrives/{id}.';

CREATE TABLE consumer.restart (
    started_at timestamp with time zone DEFAULT now() NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL,
    ended_at timestamp with time zone,
    lease_until timestamp with time zone,
    epoch bigint DEFAULT 0 NOT NULL,
    generation bigint,
    id text NOT NULL COLLATE pg_catalog."C",
    group_id text NOT NULL COLLATE pg_catalog."C",
    step text NOT NULL COLLATE pg_catalog."C",
    started_by text NOT NULL COLLATE pg_catalog."C",
    owner text COLLATE pg_catalog."C",
    reason text COLLATE pg_catalog."C",
    error text COLLATE pg_catalog."C",
    target jsonb NOT NULL,
    seeks jsonb NOT NULL,
    CONSTRAINT restart_step CHECK ((step = ANY (ARRAY['DRAINING'::text, 'MOVING'::text, 'STARTING'::text, 'COMPLETED'::text])))
);
COMMENT ON TABLE consumer.restart IS 'Restarts of consumer groups, and their progress.';
COMMENT ON COLUMN consumer.restart.epoch IS 'The fencing token. Each takeover increments it, and each write checks it.';
COMMENT ON COLUMN consumer.restart.generation IS 'The new generation of the checkpoints. Null until they are moved.';
COMMENT ON COLUMN consumer.restart.owner IS 'The server that holds the lease. Another can take over after lease_until.';
COMMENT ON COLUMN consumer.restart.reason IS 'The reason code of the failure. Null unless the step failed.';
COMMENT ON COLUMN consumer.restart.error IS 'A message that says why the step failed.';
COMMENT ON COLUMN consumer.restart.target IS 'The requested target, from which the new offsets were computed.';
COMMENT ON COLUMN consumer.restart.seeks IS 'For each partition: the old offset, the new offset, and the event log''s offset range when the restart was planned.';

CREATE TABLE consumer.retention (
    cutoff timestamp with time zone NOT NULL,
    topic text NOT NULL COLLATE pg_catalog."C"
);
COMMENT ON TABLE consumer.retention IS 'Dead letters, replays and skips from before the cutoff may have been deleted.';

CREATE TABLE consumer.short_floor (
    next_offset bigint NOT NULL,
    log_since timestamp with time zone NOT NULL,
    receive_time timestamp with time zone NOT NULL,
    part integer NOT NULL,
    partition integer NOT NULL,
    topic text NOT NULL COLLATE pg_catalog."C"
);
COMMENT ON TABLE consumer.short_floor IS 'Like events.log_floor, for the events that were removed from one short part. It ends only the tails that may match those events.';
COMMENT ON COLUMN consumer.short_floor.part IS 'The id in consumer.short_part.';

CREATE TABLE consumer.short_part (
    id integer NOT NULL,
    starts timestamp with time zone NOT NULL,
    ends timestamp with time zone NOT NULL,
    expired_before timestamp with time zone,
    removed_before timestamp with time zone,
    pattern text NOT NULL COLLATE pg_catalog."C",
    removed_types text[] DEFAULT '{}'::text[] COLLATE pg_catalog."C",
    last_removed timestamp with time zone,
    is_dropped boolean
);
COMMENT ON TABLE consumer.short_part IS 'The sources and times whose events have the short retention. They are in the table events.event_short_ID, or in short indices. A row outlives them, to say what has expired.';
COMMENT ON COLUMN consumer.short_part.starts IS 'With ends: the range of occurred_at.';
COMMENT ON COLUMN consumer.short_part.expired_before IS 'The end of the latest time that has expired, whether or not it had events.';
COMMENT ON COLUMN consumer.short_part.removed_before IS 'The end of the latest expired time that had events.';
COMMENT ON COLUMN consumer.short_part.pattern IS 'Its sources: one source, or a prefix and an asterisk.';
COMMENT ON COLUMN consumer.short_part.removed_types IS 'The types of the removed events. Null if they are too many to list.';
COMMENT ON COLUMN consumer.short_part.last_removed IS 'The latest occurred_at of a removed event. After a clock was ahead, removed_before goes back to just after it. Weir 0.14 does not set it.';
COMMENT ON COLUMN consumer.short_part.is_dropped IS 'Whether it takes no more events. It is set for OpenSearch, also during a move. While it is null, a part is dropped if its table is gone.';

ALTER TABLE consumer.short_part ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME consumer.short_part_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE consumer.skip (
    from_offset bigint NOT NULL,
    to_offset bigint NOT NULL,
    recorded_at timestamp with time zone DEFAULT now() NOT NULL,
    partition integer NOT NULL,
    group_id text NOT NULL COLLATE pg_catalog."C",
    topic text NOT NULL COLLATE pg_catalog."C",
    kind text NOT NULL COLLATE pg_catalog."C",
    acknowledged_at timestamp with time zone,
    CONSTRAINT skip_range CHECK ((from_offset < to_offset))
);
COMMENT ON TABLE consumer.skip IS 'Offset ranges that a checkpoint passed without processing a record.';
COMMENT ON COLUMN consumer.skip.to_offset IS 'The end of the range, exclusive.';
COMMENT ON COLUMN consumer.skip.kind IS 'NO_RECORD: control records or aborted transactions. LOST: deleted from the event log, by retention or compaction, before they were read. ELSEWHERE: the group had no checkpoint, and started at the event log''s committed offset. RESTART: skipped by a restart.';
COMMENT ON COLUMN consumer.skip.acknowledged_at IS 'When an operator accepted that the records of a RESTART or ELSEWHERE skip stay unstored. A time before recorded_at is about an earlier log, and does not count.';

CREATE TABLE consumer.watermark (
    topic text NOT NULL,
    stored_until timestamp with time zone NOT NULL
);
COMMENT ON TABLE consumer.watermark IS 'Every record that the topic accepted before this time has been processed.';

ALTER TABLE ONLY consumer.checkpoint
    ADD CONSTRAINT checkpoint_pkey PRIMARY KEY (group_id, topic, partition);

ALTER TABLE ONLY consumer.control
    ADD CONSTRAINT control_pkey PRIMARY KEY (group_id);

ALTER TABLE ONLY consumer.dead_letter
    ADD CONSTRAINT dead_letter_pkey PRIMARY KEY (group_id, topic, partition, "offset");

ALTER TABLE ONLY consumer.expired_range
    ADD CONSTRAINT expired_range_pkey PRIMARY KEY (topic, partition, log_since, to_offset);

ALTER TABLE ONLY consumer.expired_receive_time
    ADD CONSTRAINT expired_receive_time_pkey PRIMARY KEY (retention);

ALTER TABLE ONLY consumer.expired_time
    ADD CONSTRAINT expired_time_pkey PRIMARY KEY (expired_before, had_events);

ALTER TABLE ONLY consumer.foreign_letter
    ADD CONSTRAINT foreign_letter_pkey PRIMARY KEY (topic, partition, "offset");

ALTER TABLE ONLY consumer.letter_scan
    ADD CONSTRAINT letter_scan_pkey PRIMARY KEY (topic, partition);

ALTER TABLE ONLY consumer.log_partition
    ADD CONSTRAINT log_partition_pkey PRIMARY KEY (topic, partition);

ALTER TABLE ONLY consumer.loss_period
    ADD CONSTRAINT loss_period_pkey PRIMARY KEY (topic, since);

ALTER TABLE ONLY consumer.lost_offsets
    ADD CONSTRAINT lost_offsets_pkey PRIMARY KEY (topic, since, partition);

ALTER TABLE ONLY consumer.member
    ADD CONSTRAINT member_pkey PRIMARY KEY (group_id, worker);

ALTER TABLE ONLY consumer.replay
    ADD CONSTRAINT replay_pkey PRIMARY KEY (to_topic, to_partition, to_offset);

ALTER TABLE ONLY consumer.restart
    ADD CONSTRAINT restart_pkey PRIMARY KEY (id);

ALTER TABLE ONLY consumer.retention
    ADD CONSTRAINT retention_pkey PRIMARY KEY (topic);

ALTER TABLE ONLY consumer.short_floor
    ADD CONSTRAINT short_floor_pkey PRIMARY KEY (topic, part, partition);

ALTER TABLE ONLY consumer.short_part
    ADD CONSTRAINT short_part_pkey PRIMARY KEY (id);

ALTER TABLE ONLY consumer.skip
    ADD CONSTRAINT skip_pkey PRIMARY KEY (group_id, topic, partition, from_offset);

ALTER TABLE ONLY consumer.watermark
    ADD CONSTRAINT watermark_pkey PRIMARY KEY (topic);
COMMENT ON INDEX consumer.checkpoint_pkey IS 'Finds the checkpoint that a batch advances, and lists the checkpoints of a consumer group.';

CREATE UNIQUE INDEX checkpoint_topic_idx ON consumer.checkpoint USING btree (topic, partition);
COMMENT ON INDEX consumer.checkpoint_topic_idx IS 'Finds the checkpoints of a topic, and allows only one consumer group to store each partition.';
COMMENT ON INDEX consumer.control_pkey IS 'Finds the desired state of a consumer group.';

CREATE INDEX dead_letter_event_idx ON consumer.dead_letter USING hash (id) WHERE (id IS NOT NULL);
COMMENT ON INDEX consumer.dead_letter_event_idx IS 'Finds an event''s dead letters, for journeys and erasures. It is a hash index, because an id can be too long for a B-tree.';

CREATE INDEX dead_letter_first_idx ON consumer.dead_letter USING btree (first_offset, first_partition) WHERE (first_offset IS NOT NULL);
COMMENT ON INDEX consumer.dead_letter_first_idx IS 'Finds the failed replays of a record, to keep only one of its dead letters unresolved.';

CREATE INDEX dead_letter_page_idx ON consumer.dead_letter USING btree (group_id, "time" DESC, topic, partition, "offset");
COMMENT ON INDEX consumer.dead_letter_page_idx IS 'Lists the dead letters of a consumer group by time.';
COMMENT ON INDEX consumer.dead_letter_pkey IS 'Finds a dead letter by the position of its original record.';

CREATE INDEX dead_letter_position_idx ON consumer.dead_letter USING btree (letter_partition, letter_offset);
COMMENT ON INDEX consumer.dead_letter_position_idx IS 'Finds the dead letters that need a copy, in the order of the dead-letter topic.';

CREATE INDEX dead_letter_reason_page_idx ON consumer.dead_letter USING btree (group_id, reason, "time" DESC, topic, partition, "offset");
COMMENT ON INDEX consumer.dead_letter_reason_page_idx IS 'Lists the dead letters of a consumer group that have one reason, by time.';
COMMENT ON INDEX consumer.expired_range_pkey IS 'Finds the expired ranges from an offset on, for the audit, journeys and rewinds. Ranges never overlap, so their ends order them.';
COMMENT ON INDEX consumer.expired_receive_time_pkey IS 'Finds the row of a retention, to raise its time.';
COMMENT ON INDEX consumer.expired_time_pkey IS 'Finds the latest time, for what an aggregation may lack.';

CREATE INDEX foreign_letter_page_idx ON consumer.foreign_letter USING btree (topic, "time" DESC, partition, "offset");
COMMENT ON INDEX consumer.foreign_letter_page_idx IS 'Lists the foreign records of a topic by time, among its dead letters.';
COMMENT ON INDEX consumer.foreign_letter_pkey IS 'Finds a foreign record by its position.';
COMMENT ON INDEX consumer.letter_scan_pkey IS 'Finds where the reconciliation of a partition continues.';
COMMENT ON INDEX consumer.log_partition_pkey IS 'Finds what is known about the partitions of a topic.';
COMMENT ON INDEX consumer.loss_period_pkey IS 'Lists the loss periods of a topic, and finds a period to extend it.';
COMMENT ON INDEX consumer.lost_offsets_pkey IS 'Lists the lost offsets of a topic, and finds a range to extend it.';
COMMENT ON INDEX consumer.member_pkey IS 'Finds a worker''s row for its heartbeat, and lists the workers of a consumer group.';

CREATE INDEX replay_letter_idx ON consumer.replay USING btree (group_id, topic, partition, "offset");
COMMENT ON INDEX consumer.replay_letter_idx IS 'Finds the replays of a dead letter, for journeys.';
COMMENT ON INDEX consumer.replay_pkey IS 'Finds the replay that wrote the record at a position, for journeys.';

CREATE INDEX restart_group_idx ON consumer.restart USING btree (group_id, started_at DESC);
COMMENT ON INDEX consumer.restart_group_idx IS 'Finds the latest restart of a consumer group.';

CREATE UNIQUE INDEX restart_open_idx ON consumer.restart USING btree (group_id) WHERE (ended_at IS NULL);
COMMENT ON INDEX consumer.restart_open_idx IS 'Finds the unfinished restarts, and allows only one for each consumer group.';
COMMENT ON INDEX consumer.restart_pkey IS 'Finds a restart by id.';
COMMENT ON INDEX consumer.retention_pkey IS 'Finds the cutoff of a topic.';
COMMENT ON INDEX consumer.short_floor_pkey IS 'Lists the floors of a topic, and finds one to raise it.';
COMMENT ON INDEX consumer.short_part_pkey IS 'Finds a part, to record what has expired.';
COMMENT ON INDEX consumer.skip_pkey IS 'Finds the skips that overlap a range of offsets.';

CREATE INDEX skip_unread_idx ON consumer.skip USING btree (group_id) WHERE (kind <> 'NO_RECORD'::text);
COMMENT ON INDEX consumer.skip_unread_idx IS 'Finds the ranges that a consumer group skipped although they had records, for a journey that finds no event.';
COMMENT ON INDEX consumer.watermark_pkey IS 'Finds the watermark of a topic.';

CREATE TRIGGER advance_version AFTER INSERT OR DELETE OR UPDATE OR TRUNCATE ON consumer.dead_letter FOR EACH STATEMENT EXECUTE FUNCTION consumer.advance_dead_letter_version();

CREATE TRIGGER delete_copy AFTER UPDATE ON consumer.dead_letter FOR EACH ROW WHEN (((old.replayed_at IS NULL) AND (old.resolved_at IS NULL) AND ((new.replayed_at IS NOT NULL) OR (new.resolved_at IS NOT NULL) OR ((new.letter_topic <> old.letter_topic) OR (new.letter_partition <> old.letter_partition) OR (new.letter_offset <> old.letter_offset) OR (new.recorded_at <> old.recorded_at))))) EXECUTE FUNCTION event_log.delete_dead_letter_copy();

CREATE TRIGGER forget_last_record BEFORE UPDATE OF log_id, log_since ON consumer.checkpoint FOR EACH ROW WHEN (((new.log_since <> old.log_since) OR ((new.log_id IS NULL) AND (old.log_id IS NOT NULL)))) EXECUTE FUNCTION consumer.forget_last_record();

CREATE TRIGGER forget_leader_epoch BEFORE UPDATE ON consumer.log_partition FOR EACH ROW WHEN (((new.log_id IS DISTINCT FROM old.log_id) OR (new.end_offset < new.epoch_end))) EXECUTE FUNCTION consumer.forget_leader_epoch();

CREATE TRIGGER record_loss_period AFTER UPDATE OF log_id, log_since ON consumer.checkpoint FOR EACH ROW WHEN (((new.log_since <> old.log_since) OR (NULLIF(new.log_id, ''::text) <> NULLIF(old.log_id, ''::text)))) EXECUTE FUNCTION consumer.record_loss_period();

CREATE TRIGGER record_lost_skip AFTER INSERT OR UPDATE OF to_offset ON consumer.skip FOR EACH ROW WHEN ((new.kind = 'LOST'::text)) EXECUTE FUNCTION consumer.record_lost_skip();

CREATE TRIGGER record_server_change AFTER INSERT OR UPDATE OF epoch ON consumer.checkpoint FOR EACH ROW WHEN ((new.topic = 'postgres~events'::text)) EXECUTE FUNCTION consumer.record_server_change();

CREATE TRIGGER reject_old_worker BEFORE UPDATE OF records ON consumer.checkpoint FOR EACH ROW WHEN ((new.records > old.records)) EXECUTE FUNCTION delivery.require_version();

CREATE TRIGGER rollup_era AFTER INSERT OR DELETE OR UPDATE OF generation ON consumer.checkpoint FOR EACH ROW EXECUTE FUNCTION events.begin_rollup_era();

ALTER TABLE ONLY consumer.lost_offsets
    ADD CONSTRAINT lost_offsets_topic_since_fkey FOREIGN KEY (topic, since) REFERENCES consumer.loss_period(topic, since) ON DELETE CASCADE;
