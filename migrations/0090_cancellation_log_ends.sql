-- A cancellation also covers the events that were accepted before it and are stored later.
alter table delivery.recovery
  add column log_ends jsonb,
  add column pass_started_at timestamptz,
  add column unstored bigint not null default 0;
comment on column delivery.recovery.log_ends is 'The end offsets of the event log when a cancellation started.';
comment on column delivery.recovery.pass_started_at is 'When a cancellation last began to read the queue from its front.';
comment on column delivery.recovery.unstored is 'How many records below log_ends were not stored at that time.';

-- Weir 0.5, whose feature level is 13, would complete such a cancellation without waiting for storing.
create trigger reject_log_ends before update of updated_at on delivery.recovery for each row
  when (new.log_ends is not null and coalesce(nullif(current_setting('weir.feature_level', true), '')::integer, 0) <= 13)
  execute function delivery.reject_unknown_recovery();

comment on column delivery.delivery.age_from is 'When a recovery or retry queued it, or else when its event was recorded in an outbox, replayed or accepted. The accept time is written only if the subscription has a maximum age.';
