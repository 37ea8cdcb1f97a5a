-- What outlives the events that retention removes, whichever store keeps them.

create table consumer.expired_range (
  log_since timestamptz not null,
  from_offset bigint not null,
  to_offset bigint not null,
  partition integer not null,
  topic text collate "C" not null,
  -- Serves the audit, journeys and rewinds. Ranges never overlap, so their ends order them.
  primary key (topic, partition, log_since, to_offset)
);
comment on table consumer.expired_range is
  'Offsets whose events were stored, and which retention has removed or is about to. Kept while Kafka has the records.';
comment on column consumer.expired_range.log_since is 'Identifies the log, as in consumer.checkpoint.';
comment on column consumer.expired_range.to_offset is 'One past the last offset.';

create table delivery.held_event (
  occurred_at timestamptz not null,
  event_hash uuid not null,
  envelope text not null,
  data bytea,
  -- Serves deliveries, and journeys that know only the name.
  primary key (event_hash, occurred_at)
);
comment on table delivery.held_event is 'Expired events that unfinished or failed deliveries still need.';
comment on column delivery.held_event.event_hash is 'A hash of the source and id, as in delivery.delivery.';
comment on column delivery.held_event.envelope is 'Everything but the payload, as JSON.';
