-- Says whether any subscription has a maximum age. Building it blocks only changes to subscriptions, which storing never makes.
create index subscription_max_age_idx on delivery.subscription (key) where retry ? 'maxAgeMs' and deleted_at is null;
