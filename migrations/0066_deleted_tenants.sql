create table delivery.removal (
  subscription integer primary key references delivery.subscription on delete cascade
);
comment on table delivery.removal is 'The deleted subscriptions of deleted tenants. No tenant sees them, and workers remove them with all that they have.';
