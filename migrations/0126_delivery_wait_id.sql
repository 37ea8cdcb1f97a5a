alter table delivery.delivery add column wait_id bigint;
comment on column delivery.delivery.wait_id is 'The waiting pull to which storing leased it. That lease is current while leased_at equals stored_at.';
