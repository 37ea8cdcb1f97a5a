alter table admin.source add column kept jsonb not null default '{}';
comment on column admin.source.kept is 'The headers and query parameters that the source keeps, besides its provider''s.';
