alter table delivery.worker add column leases_on_demand boolean not null default false;
comment on column delivery.worker.leases_on_demand is 'The worker leases a webhook only while it has due deliveries. Such workers divide the webhooks among themselves. False for Weir 0.2.';

-- Finds deleted subscriptions without reading the others. Building it blocks only changes to subscriptions, which storing never makes.
create index subscription_deleted_idx on delivery.subscription (key) where deleted_at is not null;
