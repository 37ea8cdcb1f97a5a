alter table delivery.delivery add column overdue text collate "C";
comment on column delivery.delivery.overdue is 'Why the last look for its event''s follow-up found none: NO_FOLLOW_UP or NO_VALUE. It means nothing once the delivery has finished.';
