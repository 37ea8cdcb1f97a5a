create table admin.confirmed_retention (
  only_row boolean primary key default true check (only_row),
  rule jsonb not null,
  confirmed_at timestamptz not null default now()
);
comment on table admin.confirmed_retention is
  'The retention rule that an operator has confirmed, or that needed no consent. Workers remove only what both it and their own settings allow. It has no row until a worker with the maintain role has run.';
comment on index admin.confirmed_retention_pkey is 'Allows only one row.';

-- The retention that the workers already apply needs no consent.
insert into admin.confirmed_retention (rule)
select coalesce(retention - 'periods', '{"drop": false}') from admin.database_size order by day desc limit 1;
