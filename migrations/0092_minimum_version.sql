-- Released processes read this table to learn that they must exit, so its name and columns are fixed.
create table migration.minimum_version (
  is_only boolean primary key default true check (is_only),
  version text not null,
  feature_level integer not null
);
comment on table migration.minimum_version is 'One row: the oldest release that may use this database.';
comment on column migration.minimum_version.feature_level is 'Processes are compared by this. The version is for messages.';
insert into migration.minimum_version (version, feature_level) values ('0.5.0', 13);
