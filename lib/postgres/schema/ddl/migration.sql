-- Generated from migrations/ for reading. To update it, run: npm test -- postgres/schema/schema.test --update

CREATE SCHEMA migration;

CREATE FUNCTION migration.lock_table(target regclass) RETURNS void
    LANGUAGE plpgsql
    SET lock_timeout TO '100ms'
    AS $$
declare
  attempts constant integer := 120;
begin
  for attempt in 1..attempts loop
    begin
      -- Every tenth wait is long enough for PostgreSQL to cancel an autovacuum.
      perform set_config('lock_timeout', case when attempt % 10 = 0 then '2s' else '100ms' end, true);
      execute format('lock table %s', target);
      return;
    exception when lock_not_available then
      perform pg_sleep(1);
    end;
  end loop;
  raise lock_not_available using message = format(
    'Another session has been using %s for over two minutes. Wait for it to finish, or end it, and then migrate again.', target);
end $$;
COMMENT ON FUNCTION migration.lock_table(target regclass) IS 'Takes the exclusive lock that a migration needs to alter a table. Other sessions queue behind a wait for that lock, so each wait is short, and they catch up in between.';

CREATE TABLE migration.applied (
    name text NOT NULL,
    sha256 text NOT NULL,
    applied_at timestamp with time zone DEFAULT now() NOT NULL
);

CREATE TABLE migration.minimum_version (
    is_only boolean DEFAULT true NOT NULL,
    version text NOT NULL,
    feature_level integer NOT NULL,
    CONSTRAINT minimum_version_is_only_check CHECK (is_only)
);
COMMENT ON TABLE migration.minimum_version IS 'One row: the oldest release that may use this database.';
COMMENT ON COLUMN migration.minimum_version.feature_level IS 'Processes are compared by this. The version is for messages.';

ALTER TABLE ONLY migration.applied
    ADD CONSTRAINT applied_pkey PRIMARY KEY (name);

ALTER TABLE ONLY migration.minimum_version
    ADD CONSTRAINT minimum_version_pkey PRIMARY KEY (is_only);
COMMENT ON INDEX migration.applied_pkey IS 'Allows each migration to be recorded only once.';
COMMENT ON INDEX migration.minimum_version_pkey IS 'Allows only one row.';
