create table admin.confirmed_delivery_periods (
  only_row boolean primary key default true check (only_row),
  periods jsonb not null,
  confirmed_at timestamptz not null default now()
);
comment on table admin.confirmed_delivery_periods is
  'How long unfinished and failed deliveries are kept, as an operator has confirmed it or as it needed no consent. Workers apply the longer of each period and their own setting. It has no row until a worker with the deliver role has run.';
comment on index admin.confirmed_delivery_periods_pkey is 'Allows only one row.';
