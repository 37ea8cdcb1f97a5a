alter table delivery.delivery add column event_type text collate "C";
comment on column delivery.delivery.event_type is 'Only for a tenant''s delivery, which is hidden and cancelled if the type stops being public.';
