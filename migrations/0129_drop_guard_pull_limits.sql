-- This trigger stopped only Weir 0.7. It has its own migration, because storing locks both this table and delivery.subscription.
drop trigger guard_pull_limits on delivery.delivery;
drop function delivery.guard_pull_limits();
