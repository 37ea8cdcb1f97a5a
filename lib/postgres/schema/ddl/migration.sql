-- Generated from migrations/ for reading. To update it, run: npm test -- postgres/schema/schema.test --update

CREATE SCHEMA migration;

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
