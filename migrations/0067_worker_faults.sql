create table admin.worker_fault (
  worker text primary key,
  faults jsonb not null,
  reported_at timestamptz not null default now()
);
comment on table admin.worker_fault is
  'The background tasks that keep failing in a worker. A healthy worker has no row, and a row counts only while it is refreshed.';
