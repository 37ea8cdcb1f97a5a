-- no transaction
drop index concurrently if exists delivery.delivery_coalesce_idx;
