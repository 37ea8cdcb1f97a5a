-- no transaction
-- Finds the latest delivery of a subject that is unfinished or was handed out, for coalescing.
create index concurrently if not exists delivery_latest_idx
  on delivery.delivery (subscription, coalesce_key, stored_at, id)
  where coalesce_key is not null and (finished_at is null or attempt_count > 0);
