-- The descriptions that psql shows with \d+. COMMENT takes no lock that conflicts with reading or writing rows.

comment on table admin.audit_entry is 'One row for each audited call, including dry runs.';
comment on column admin.audit_entry.detail is 'The main fields of the request, and counts of what it did. Never a payload or a token.';
comment on column admin.audit_entry.method is 'The full name of the RPC, as package.Service/Method.';
comment on column admin.audit_entry.principal is 'The subject of the caller''s token.';
comment on column admin.audit_entry.resource is 'The name of the resource that the call concerned.';
comment on column admin.audit_entry.result is 'STARTED, OK, or the reason code of the error.';

comment on table admin.redrive is 'Bulk replays of dead letters, and their progress.';
comment on column admin.redrive.counts is 'The number of dead letters with each outcome.';
comment on column admin.redrive.cursor_time is 'With cursor_topic, cursor_partition and cursor_offset: the last dead letter of the last completed chunk. Null before the first chunk.';
comment on column admin.redrive.epoch is 'The fencing token. Each takeover increments it, and each write checks it.';
comment on column admin.redrive.error is 'A message that says why the redrive has failed or is waiting.';
comment on column admin.redrive.failures is 'The number of consecutive failed chunks.';
comment on column admin.redrive.lease_until is 'No worker takes over before this time. Without an owner, it is the end of the delay after a failure.';
comment on column admin.redrive.owner is 'The worker that holds the lease.';
comment on column admin.redrive.reason is 'Only dead letters with this reason are replayed. Null selects all.';
comment on column admin.redrive.snapshot_time is 'Only dead letters from before this time are replayed, so that the redrive ends.';
comment on column admin.redrive.started_by is 'The subject of the caller''s token.';
comment on column admin.redrive.state is 'RUNNING, PAUSED, COMPLETED or CANCELLED. The last two have ended_at.';

comment on table consumer.checkpoint is 'How far a consumer group has stored each Kafka partition, and which worker may continue.';
comment on column consumer.checkpoint.epoch is 'The fencing token. Each takeover of the partition increments it, and each write checks it.';
comment on column consumer.checkpoint.generation is 'Incremented when an operator moves the group''s offsets.';
comment on column consumer.checkpoint.high_water is 'The highest next_offset so far. It decreases only if the topic is recreated or truncated.';
comment on column consumer.checkpoint.log_id is 'Kafka''s topic id. If null, the next read sets it. If empty, the log ends below next_offset, and the partition is stopped until an operator acts.';
comment on column consumer.checkpoint.log_since is 'When reading the current log began. Older rows with the same offsets are from before the topic was recreated or truncated.';
comment on column consumer.checkpoint.next_offset is 'The next offset to read. It never decreases within a generation. Null before the first batch.';
comment on column consumer.checkpoint.owner is 'The worker that last took over the partition.';
comment on column consumer.checkpoint.records is 'The number of records consumed, including those read more than once.';

comment on table consumer.control is 'The desired state of each consumer group. A group without a row is running.';
comment on column consumer.control.changed_by is 'The subject of the token that made the last change.';
comment on column consumer.control.revision is 'Incremented by each change.';

comment on table consumer.dead_letter is 'An index of the records that could not be stored. The dead-letter topic has their full content.';
comment on column consumer.dead_letter."offset" is 'With topic and partition: the position of the original record in Kafka.';
comment on column consumer.dead_letter."time" is 'When the record became a dead letter.';
comment on column consumer.dead_letter.attempt is '0 for an original record, and n for its nth replay.';
comment on column consumer.dead_letter.detail is 'A message that says what was wrong.';
comment on column consumer.dead_letter.event_time is 'With source, id, type and subject: the event''s attributes, if they could be read. Those are truncated to 1024, 512, 256 and 1024 bytes.';
comment on column consumer.dead_letter.first_offset is 'With first_partition: the first dead letter of the same record, if this one is a failed replay.';
comment on column consumer.dead_letter.letter_offset is 'With letter_topic and letter_partition: the position in the dead-letter topic. Null if unknown.';
comment on column consumer.dead_letter.preview is 'Up to the first 512 bytes of the record''s value.';
comment on column consumer.dead_letter.principal is 'The subject of the producer''s token, if the record has one.';
comment on column consumer.dead_letter.record_time is 'The Kafka timestamp of the original record.';
comment on column consumer.dead_letter.recorded_at is 'The start of the transaction that inserted this row.';
comment on column consumer.dead_letter.replayed_at is 'The time of the last replay. Null if there was none.';
comment on column consumer.dead_letter.replays is 'The number of times that this dead letter was replayed.';
comment on column consumer.dead_letter.resolved_at is 'When it was dismissed or superseded. A dead letter is unresolved while this and replayed_at are null.';
comment on column consumer.dead_letter.resolved_by is 'The subject of the token that dismissed it. Null if it was superseded.';
comment on column consumer.dead_letter.value_size is 'The size of the record''s value in bytes. Null if it has no value.';

comment on table consumer.foreign_letter is 'Records in a dead-letter topic that are not in Weir''s dead-letter format.';
comment on column consumer.foreign_letter."time" is 'The Kafka timestamp of the record.';
comment on column consumer.foreign_letter.why is 'A message that says why it could not be read as a dead letter.';

comment on table consumer.letter_scan is 'How far consumer.dead_letter has been reconciled with the dead-letter topic. Without a row, a scan starts at the earliest offset.';
comment on column consumer.letter_scan.began_at is 'When the current scan started. The next one starts a day later.';

comment on table consumer.member is 'The workers of each consumer group, as of their last heartbeat.';
comment on column consumer.member.error is 'Why the worker is not consuming, or its last error. Empty if there is none.';
comment on column consumer.member.generation is 'The generation of the checkpoints that the worker last wrote, or 0.';
comment on column consumer.member.member_id is 'Its latest Kafka member id. Empty until it joins the group.';
comment on column consumer.member.records is 'The number of records that the worker has stored since it started.';
comment on column consumer.member.revision is 'The revision of consumer.control that the worker is applying, or 0.';
comment on column consumer.member.worker is 'A unique name for the process, which includes its host.';

comment on table consumer.replay is 'One row for each time that a dead letter was published again.';
comment on column consumer.replay."offset" is 'With group_id, topic and partition: the key of the dead letter.';
comment on column consumer.replay.attempt is '1 for the first replay of a record, 2 for the second, and so on.';
comment on column consumer.replay.cause is 'What requested the replay: auditEntries/{id} or redrives/{id}.';
comment on column consumer.replay.principal is 'The subject of the token that requested the replay.';
comment on column consumer.replay.replayed_at is 'The start of the transaction that inserted this row, after Kafka had acknowledged the record.';
comment on column consumer.replay.to_offset is 'With to_topic and to_partition: the position of the new record in Kafka.';

comment on table consumer.restart is 'Restarts of consumer groups, and their progress.';
comment on column consumer.restart.epoch is 'The fencing token. Each takeover increments it, and each write checks it.';
comment on column consumer.restart.error is 'A message that says why the step failed.';
comment on column consumer.restart.generation is 'The new generation of the checkpoints. Null until they are moved.';
comment on column consumer.restart.owner is 'The server that holds the lease. Another can take over after lease_until.';
comment on column consumer.restart.reason is 'The reason code of the failure. Null unless the step failed.';
comment on column consumer.restart.seeks is 'For each partition: the old offset, the new offset, and Kafka''s offset range when the restart was planned.';
comment on column consumer.restart.target is 'The requested target, from which the new offsets were computed.';

comment on table consumer.retention is 'Dead letters, replays and skips from before the cutoff may have been deleted.';

comment on table consumer.skip is 'Offset ranges that a checkpoint passed without processing a record.';
comment on column consumer.skip.kind is 'NO_RECORD: control records, aborted transactions or compaction. LOST: deleted from Kafka before they were read. ELSEWHERE: the group had no checkpoint, and started at Kafka''s committed offset. RESTART: skipped by a restart.';
comment on column consumer.skip.to_offset is 'The end of the range, exclusive.';

comment on table events.duplicate is 'Records whose source, id and time were already stored from another position in Kafka.';
comment on column events.duplicate."offset" is 'With topic and partition: the position of the duplicate in Kafka.';
comment on column events.duplicate.differs is 'True for a conflict: the payload or an attribute differs from the stored event''s.';

comment on table events.event is 'The stored events, with one row for each source, id and time.';
comment on column events.event."offset" is 'With topic and partition: the position of the event in Kafka.';
comment on column events.event.data is 'The payload, byte for byte. Null if there is none.';
comment on column events.event.data_form is 'How filters can read the payload: j as JSON, t as text, null not at all.';
comment on column events.event.data_size is 'The size of the payload in bytes, or 0 if there is none.';
comment on column events.event.data_type_url is 'The type URL of a payload that was sent as proto_data.';
comment on column events.event.extensions is 'The extension attributes, each as its canonical CloudEvents string.';
comment on column events.event.occurred_at is 'The time attribute, truncated to microseconds. For an event without one, receive_time.';
comment on column events.event.principal is 'The subject of the producer''s token.';
comment on column events.event.receive_time is 'When the server accepted the event, to the millisecond.';
comment on column events.event.severity is 'The OpenTelemetry severity number, from 1 to 24.';
comment on column events.event.shape is 'A hash of the event''s type, schema and field names. 0 if unknown.';
comment on column events.event.stored_at is 'The start of the transaction that stored the event.';
comment on column events.event.terms is 'Hashes of the event''s values and words, for the search index. The value 1462569099 marks an incomplete list.';
comment on column events.event.time_text is 'The time attribute as it was sent. Null if there was none.';

comment on table events.log_floor is 'How far retention has removed events from each Kafka partition. Some events below next_offset are gone.';
comment on column events.log_floor.log_since is 'The checkpoint''s log_since when this row was written. The row is ignored if they differ.';
comment on column events.log_floor.next_offset is 'The offset after the last removed event.';
comment on column events.log_floor.receive_time is 'When the last removed event was accepted.';

comment on function events.number_of(text) is 'The numeric value of an extension attribute. Null if it is not a number, or is too long or too large.';

comment on table events.rollup is 'Event counts by hour and severity: in total, by type and by source.';
comment on column events.rollup.hour is 'The start of the UTC hour of occurred_at.';
comment on column events.rollup.kind is '0 counts all events, 1 those of one type, and 2 those of one source.';
comment on column events.rollup.severity is '1 TRACE, 2 DEBUG, 3 INFO, 4 WARN, 5 ERROR, 6 FATAL, or 0 for none.';
comment on column events.rollup.value is 'The type or source. Empty for kind 0, and for the remainder in an hour with too many distinct values.';

comment on table events.rollup_day is 'The counts of events.rollup by day, maintained by triggers.';
comment on column events.rollup_day.day is 'The start of the UTC day.';

comment on table events.rollup_era is 'How far rollups and row groups cover each Kafka partition, with one row for each generation of its checkpoint.';
comment on column events.rollup_era.end_offset is 'The end of this generation''s offsets, exclusive. Null for the current generation, which ends at the checkpoint.';
comment on column events.rollup_era.grouped_offset is 'This generation''s events below this offset are in events.row_group.';
comment on column events.rollup_era.next_offset is 'This generation''s events below this offset are in events.rollup.';
comment on column events.rollup_era.since is 'With until: the range of stored_at of this generation''s events.';
comment on column events.rollup_era.summed_at is 'All events stored before this time are in events.rollup. Null until the rollups first catch up.';

comment on table events.row_group is 'The attributes of a few thousand events in columnar form, from which facets are counted.';
comment on column events.row_group.day is 'The start of the UTC day that contains all of its events.';
comment on column events.row_group.extensions is 'The names of the extension attributes in extension_values.';
comment on column events.row_group.first_time is 'With last_time: the earliest and latest occurred_at.';
comment on column events.row_group.least_events is 'Terms that occur in fewer events than this are omitted. Null if no terms are kept, because an event''s terms are incomplete or too many.';
comment on column events.row_group.term_ends is 'For each term, where its entries end in term_events. They start where those of the previous term end.';
comment on column events.row_group.term_events is 'For each term, the indexes of the events that have it, as two bytes each.';
comment on column events.row_group.types is 'Null if an event''s value is too long to keep here. The same holds for sources, subjects, tags and each element of extension_values.';

comment on table events.timeless_key is 'One row for each source and id that was stored without a time.';
comment on column events.timeless_key.event_hash is 'A hash of the source and id, as in delivery.delivery.';
comment on column events.timeless_key.occurred_at is 'With the source and id: the key of the row in events.event.';

-- Each table partition has a copy of the column comments.
do $$
declare
  statement text;
begin
  for statement in
    select format('comment on column %s.%I is %L', inhrelid::regclass, attname, description)
    from pg_inherits
    join pg_attribute on attrelid = inhparent
    join pg_description on classoid = 'pg_class'::regclass and objoid = attrelid and objsubid = attnum
    where inhparent = 'events.event'::regclass
  loop
    execute statement;
  end loop;
end $$;
