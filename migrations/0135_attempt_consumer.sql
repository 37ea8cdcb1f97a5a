-- Changes only the catalogue.
alter table delivery.attempt
  add column consumer text collate "C", add column consumer_version text collate "C", add column principal text;
comment on column delivery.attempt.consumer is 'Who pulled the delivery. Null for a webhook, and if Weir 0.8 began or ended the lease.';
