-- no transaction
-- Tells whether any tenant whose id has special characters has a subscription.
create index concurrently if not exists subscription_special_tenant_idx
  on delivery.subscription (key) where deleted_at is null and tenant ~ '[^A-Za-z0-9._:-]';
