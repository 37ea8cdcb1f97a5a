-- An idempotency key identifies an event whatever its time, as the source and id of an event without a time do. Sharing their
-- table lets the retention of every version remove both. The hashes of the two kinds are of different texts.
alter table events.timeless_key add column event_id text collate "C", add column claimed_at timestamptz;
comment on table events.timeless_key is 'What identifies an event whatever its time: the source and id of one without a time, or an idempotency key.';
comment on column events.timeless_key.event_hash is 'A hash of the source and id, as in delivery.delivery, or of the source, tenant and idempotency key.';
comment on column events.timeless_key.event_id is 'For an idempotency key, the id of the event that has it.';
comment on column events.timeless_key.claimed_at is 'For an idempotency key, when a worker last set out to store its event.';
