-- no transaction
-- Finds tenants' unfinished deliveries of a type that is no longer public.
create index concurrently if not exists delivery_type_idx
  on delivery.delivery (event_type, subscription) where finished_at is null and event_type is not null;
