alter table delivery.subscription add column created_by_operator boolean not null default false;
comment on column delivery.subscription.created_by_operator is 'The operator created it for a tenant. Weir 0.12 and earlier leave it false.';
