alter table delivery.delivery add column cancelled_at timestamptz;
comment on column delivery.delivery.cancelled_at is 'When it was cancelled, if it was leased then. It finishes only when the lease ends, and an undo finds it by either time.';
