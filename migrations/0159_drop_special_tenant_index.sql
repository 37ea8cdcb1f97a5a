-- no transaction
drop index concurrently if exists delivery.subscription_special_tenant_idx;
