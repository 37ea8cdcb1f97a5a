create table admin.ingest_heartbeat (
  only_row boolean primary key default true check (only_row),
  beat_at timestamptz,
  outage_start timestamptz,
  outage_end timestamptz
);
comment on table admin.ingest_heartbeat is
  'When a server could last accept events, and the latest long gap between heartbeats. Written only while a subscription has expect_every_ms.';
comment on index admin.ingest_heartbeat_pkey is 'Keeps the table to one row.';
insert into admin.ingest_heartbeat default values;
