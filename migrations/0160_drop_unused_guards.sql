-- A comment blocks no reads or writes. The only lock that does, on delivery.worker, is taken last.

comment on column consumer.checkpoint.batches is 'Unused, but Weir 0.12 names it in its statements.';
comment on column consumer.watermark.verified_until is 'Unused, but Weir 0.12 names it in its statements.';
comment on column delivery.recovery.steps is 'Unused, but Weir 0.12 names it in its statements.';
comment on column delivery.worker.leases_on_demand is 'Unused, but Weir 0.12 names it in its statements.';
comment on column delivery.delivery.leased_by_at is 'The leased_at of that pull. Weir 0.12 shows who holds a lease only if the two times are equal.';
comment on column delivery.recovery.mode is 'Weir 0.12 and earlier append _FILTERED if it has a filter or a selection. Readers ignore that suffix.';
comment on column delivery.recovery.selection is 'Narrows it by error, consumer, version or time of finishing.';
comment on column delivery.worker.key_ids is 'The ids of its WEIR_SECRET_KEYS. Encrypted secrets start with such an id.';
comment on column consumer.loss_period.is_failover is
  'The log is in this database, and lost its newest records in a failover or a restore. is_log_replaced is then true as well, because the lost records cannot be counted.';

comment on function consumer.forget_last_record is 'Clears a checkpoint''s last record when the checkpoint accepts another log, as a restart, a takeover or an operator''s SQL can make it do.';
comment on function consumer.forget_leader_epoch is 'Clears the remembered leader when the partition belongs to another log, or ends before the end that this leader reported.';
comment on function consumer.record_loss_period is 'Opens a loss period at the watermark when a checkpoint accepts a recreated or truncated log.';
comment on function consumer.record_lost_skip is 'Adds the offsets that a checkpoint skips as LOST to a loss period.';
comment on function consumer.record_server_change is 'Records a change of server when a worker takes over a partition of the log in this database, before it stores a record with a reused offset.';
comment on function delivery.record_unsuccessful is 'Remembers how the removed deliveries ended that did not succeed, whichever statement removes them.';
comment on function events.forget_located is 'Clears the recorded indices after a commit that did not record its own, such as one by weir store move.';

-- One watermark is enough. Weir 0.10 and earlier raised stored_until past lost records, so only what a later release has
-- verified is kept. The start of a loss can thus move back, but never forward.
delete from consumer.watermark where verified_until is null;
update consumer.watermark set stored_until = verified_until where verified_until < stored_until;

create or replace function consumer.record_loss(lost_topic text, lost_partition integer, lost_from bigint, lost_to bigint) returns void
language sql as $$
  insert into consumer.lost_offsets as known (topic, since, partition, from_offset, to_offset, count)
  values (
    lost_topic, consumer.open_loss_period(lost_topic, (select stored_until from consumer.watermark where topic = lost_topic), false),
    lost_partition, lost_from, lost_to, lost_to - lost_from)
  on conflict (topic, since, partition) do update
  set from_offset = least(known.from_offset, excluded.from_offset), to_offset = greatest(known.to_offset, excluded.to_offset),
    count = known.count + excluded.count
$$;

-- delivery.require_version rejects every worker that these rejected.
drop trigger reject_old_worker on delivery.worker;
drop function delivery.reject_old_worker, delivery.lock_subscription_list, delivery.reject_old_version;
