-- Apart from the payload columns, whose format Weir 0.14 must be able to read. When that release rewrites a group, as for an
-- erasure, the new row has no list columns, so no erased value stays in them. Neither ingest nor storing uses this table.
alter table events.row_group
  add column list_names text[] collate "C",
  add column list_ends integer[],
  add column list_columns bytea storage external;

create index row_group_without_lists_idx on events.row_group (day) where list_ends is null;

comment on column events.row_group.list_names is 'The name of each column in list_columns: a payload path through an array, or the name that stands in for all other such paths.';
comment on column events.row_group.list_ends is 'Where each column ends in list_columns. Null if an earlier version built the group, which a worker then replaces.';
comment on column events.row_group.list_columns is 'The values in the arrays of the events'' payloads, path by path. It is not compressed, so that one column can be read alone.';
comment on index events.row_group_without_lists_idx is 'Finds the newest row groups without list columns, to rebuild them.';
comment on index events.row_group_unfinished_idx is 'Lets Weir 0.14 find the newest row groups without payload columns, to rebuild them.';
