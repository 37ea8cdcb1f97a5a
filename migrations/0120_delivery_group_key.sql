alter table delivery.delivery add column group_key int8;
comment on column delivery.delivery.group_key is 'A positive hash of the field that the subscription''s fair_by named when the delivery was created. It is 0 if the event lacks that field, and null if there was no fair_by or the event was erased.';
