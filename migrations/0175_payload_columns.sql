-- In the group's own row, so that whatever deletes a group deletes its payload values too, also in Weir 0.12. Neither
-- ingest nor storing uses this table.
alter table events.row_group
  add column payload_names text[] collate "C",
  add column payload_ends integer[],
  add column payload_columns bytea storage external;

create index row_group_unfinished_idx on events.row_group (day) where payload_ends is null;

comment on column events.row_group.payload_names is 'The name of each column in payload_columns: a payload path, or something else that aggregations need.';
comment on column events.row_group.payload_ends is 'Where each column ends in payload_columns. Null if an earlier version built the group, which a worker then replaces.';
comment on column events.row_group.payload_columns is 'The values in the events'' payloads, path by path. It is not compressed, so that one column can be read alone.';
comment on index events.row_group_unfinished_idx is 'Finds the newest row groups without payload columns, to rebuild them.';
