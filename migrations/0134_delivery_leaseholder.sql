-- Changes only the catalogue.
alter table delivery.delivery add column leased_by text, add column leased_by_at timestamptz;
comment on column delivery.delivery.leased_by is 'Who pulled it: the name of the consumer, its version and its principal, with tabs between them.';
comment on column delivery.delivery.leased_by_at is 'The leased_at of that pull. Weir 0.8 sets neither column, so after its pulls the two times differ.';
