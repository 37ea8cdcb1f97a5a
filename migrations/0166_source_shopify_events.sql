-- Existing sources keep their types and subjects, or filters would stop matching and a redelivery would be a conflict.
alter table admin.source add column reads_shopify_events boolean not null default false;
comment on column admin.source.reads_shopify_events is 'Whether it finds the action and the subject of Shopify''s Events deliveries. It is set when the source is created.';
