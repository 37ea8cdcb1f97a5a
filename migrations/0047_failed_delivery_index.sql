-- no transaction
-- Counts a subscription's failed deliveries, and finds the latest.
create index concurrently if not exists delivery_failed_idx
  on delivery.delivery (subscription, finished_at) where state = 'FAILED';
