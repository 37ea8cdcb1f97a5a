-- What users say about an event type. The types that occur in events come from the event store.
create table admin.event_type (
  -- The primary key serves look-ups and pages by type.
  type text collate "C" primary key,
  description text collate "C" not null,
  schema text collate "C" not null,
  example text collate "C" not null,
  public boolean not null,
  deprecated boolean not null,
  etag uuid not null default gen_random_uuid()
);
comment on table admin.event_type is 'The description of each event type that has one. Storing events does not read it.';
comment on column admin.event_type.schema is 'A JSON Schema as it was written, or empty.';
comment on column admin.event_type.example is 'An example payload as JSON text, or empty.';
comment on column admin.event_type.etag is 'Replaced by every update, to detect concurrent changes.';
