alter table delivery.queue add column pull_expired_at timestamptz;
comment on column delivery.queue.pull_expired_at is 'The end of the latest pull lease that expired. A lease that began before then may have ended in the same crash.';
