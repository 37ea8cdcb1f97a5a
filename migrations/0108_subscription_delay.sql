alter table delivery.subscription add column delay_ms bigint not null default 0;
comment on column delivery.subscription.delay_ms is 'A new delivery is due this long after its event was accepted or recorded.';
