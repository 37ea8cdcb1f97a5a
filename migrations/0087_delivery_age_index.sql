-- no transaction
-- Finds the deliveries that have passed their maximum age.
create index concurrently if not exists delivery_age_idx
  on delivery.delivery (subscription, age_from) where finished_at is null and age_from is not null;
