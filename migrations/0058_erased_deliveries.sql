-- Changes only the catalogue.
alter table delivery.delivery add column is_erased boolean not null default false;
comment on column delivery.delivery.is_erased is 'Its event was erased, so it is not sent again and its attempts keep no text of the receiver.';
