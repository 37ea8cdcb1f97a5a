-- Existing sources keep their ids, or a redelivery would be a second event.
alter table admin.source add column id_covers_query boolean not null default false;
comment on column admin.source.id_covers_query is 'Whether the hash that replaces a missing id covers the kept query. It is set when the source is created.';
