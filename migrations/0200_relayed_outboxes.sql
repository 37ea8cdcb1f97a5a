create table admin.relayed_outbox (
  relayed_at timestamptz not null default now(),
  is_own_database boolean not null,
  outbox text not null,
  address text not null,
  database_id text,
  worker text not null,
  primary key (outbox, address)
);
comment on table admin.relayed_outbox is 'Each database from which a worker has relayed an outbox, until it is forgotten. It shows an outbox that has left WEIR_OUTBOXES.';
comment on column admin.relayed_outbox.relayed_at is 'When a working relay last reported.';
comment on column admin.relayed_outbox.is_own_database is 'The outbox has the URL of Weir''s own database, so Weir can read it without WEIR_OUTBOXES.';
comment on column admin.relayed_outbox.address is 'The database and the host in the outbox''s URL. It has no credentials.';
comment on column admin.relayed_outbox.database_id is 'The cluster''s system identifier and the database''s oid. Null if the relay may not read them.';
comment on column admin.relayed_outbox.worker is 'The worker that reported last.';
comment on index admin.relayed_outbox_pkey is 'Finds the row that a relay''s report renews.';
