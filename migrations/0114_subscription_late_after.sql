alter table delivery.subscription add column late_after_ms bigint;
comment on column delivery.subscription.late_after_ms is 'A delivery that stays unfinished for this long is late. Null means the default.';
