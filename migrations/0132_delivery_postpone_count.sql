alter table delivery.delivery add column postpone_count integer not null default 0;
comment on column delivery.delivery.postpone_count is 'How often a consumer has postponed it. Weir 0.8 and earlier do not count.';
