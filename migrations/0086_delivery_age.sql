-- Changes only the catalogue.
alter table delivery.delivery add column age_from timestamptz;
comment on column delivery.delivery.age_from is 'When a recovery or retry queued it, or else when its event was accepted. The latter is written only if the subscription has a maximum age.';
