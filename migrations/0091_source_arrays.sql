-- A path into an array found nothing before. Existing sources stay so, or a redelivery would get another id.
alter table admin.source add column reads_arrays boolean not null default false;
comment on column admin.source.reads_arrays is 'Whether its locations reach into arrays. It is set when the source is created or they change.';
