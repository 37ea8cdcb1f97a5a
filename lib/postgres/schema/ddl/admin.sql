-- Generated from migrations/ for reading. To update it, run: npm test -- postgres/schema/schema.test --update

CREATE SCHEMA admin;

CREATE TYPE admin.mark AS ENUM (
);
COMMENT ON TYPE admin.mark IS 'Only its oid matters. Loading a dump gives it another oid, whereas a replica and pg_upgrade keep it.';

CREATE FUNCTION admin.become_original(new_place text) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  if admin.is_copy() then
    -- A dump that was loaded with --disable-triggers leaves ordinary triggers, which do not fire in a replica's session.
    alter table admin.original enable replica trigger follow_move, enable always trigger drop_mark;
    update admin.original set mark = admin.renew_mark(), database = admin.database_oid(), is_copy = false;
  end if;
  update admin.original set database = admin.database_oid(), place = coalesce(new_place, place)
  where database is null or place is distinct from coalesce(new_place, place);
end $$;
COMMENT ON FUNCTION admin.become_original(new_place text) IS 'Makes this the installation''s own database. A null place changes none.';

CREATE FUNCTION admin.database_oid() RETURNS oid
    LANGUAGE sql STABLE
    RETURN (SELECT pg_database.oid FROM pg_database WHERE (pg_database.datname = current_database()));

CREATE FUNCTION admin.drop_mark() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  -- Logical replication inserts the row too, and admin.follow_move() deals with that.
  if not exists (select from pg_stat_subscription where pid = pg_backend_pid()) then
    drop type if exists admin.mark;
  end if;
  return null;
end $$;
COMMENT ON FUNCTION admin.drop_mark() IS 'Makes the database a copy when its tables are emptied or loaded, except by logical replication.';

CREATE FUNCTION admin.follow_move() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
  -- A data-only dump is often loaded with session_replication_role = replica, which fires this trigger too.
  if not exists (select from pg_catalog.pg_stat_subscription where pid = pg_backend_pid()) then
    return new;
  end if;
  -- A copy stays a copy.
  if new.mark is null then
    return new;
  end if;
  -- The subscriber's schema came from a dump, so its mark needs renewing as in a take-over.
  new.mark := case tg_op when 'INSERT' then admin.renew_mark() else to_regtype('admin.mark')::oid end;
  new.database := admin.database_oid();
  return new;
end $$;
COMMENT ON FUNCTION admin.follow_move() IS 'Records the subscriber''s own oids, so that a move by logical replication makes no copy.';

CREATE FUNCTION admin.is_copy() RETURNS boolean
    LANGUAGE plpgsql
    AS $$
begin
  return exists (
    select from admin.original
    where is_copy or (mark = to_regtype('admin.mark')) is not true or database <> admin.database_oid());
end $$;
COMMENT ON FUNCTION admin.is_copy() IS 'Whether this database is a copy that has not taken over from its original.';

CREATE FUNCTION admin.renew_mark() RETURNS oid
    LANGUAGE plpgsql
    AS $$
begin
  drop type if exists admin.mark;
  create type admin.mark as enum ();
  comment on type admin.mark is 'Only its oid matters. Loading a dump gives it another oid, whereas a replica and pg_upgrade keep it.';
  return to_regtype('admin.mark');
end $$;
COMMENT ON FUNCTION admin.renew_mark() IS 'Gives admin.mark a new oid, and returns that oid.';

CREATE FUNCTION admin.skip_row() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
  return null;
end $$;

CREATE FUNCTION admin.use_event_log(wanted text) RETURNS text
    LANGUAGE plpgsql
    AS $$
declare
  installed text := (select kind from admin.event_log where is_used);
begin
  if installed is null then
    insert into admin.event_log as log (kind, is_used) values (wanted, true)
    on conflict (is_only) do update set is_used = log.is_used or log.kind = wanted
    returning kind into installed;
  end if;
  return installed;
end $$;

CREATE TABLE admin.alert_state (
    only_row boolean DEFAULT true NOT NULL,
    tracked jsonb NOT NULL,
    CONSTRAINT alert_state_only_row_check CHECK (only_row)
);
COMMENT ON TABLE admin.alert_state IS 'The findings that are waiting to be announced, are open, or were resolved within the last hour.';

CREATE TABLE admin.api_key (
    id text NOT NULL COLLATE pg_catalog."C",
    hash bytea NOT NULL,
    scopes text[] NOT NULL,
    description text NOT NULL COLLATE pg_catalog."C",
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    expires_at timestamp with time zone,
    last_used_at timestamp with time zone
);
COMMENT ON TABLE admin.api_key IS 'The bearer tokens of the operator''s own services and people. An expired one stays until it is deleted.';
COMMENT ON COLUMN admin.api_key.hash IS 'The SHA-256 of the secret, which is not stored.';
COMMENT ON COLUMN admin.api_key.last_used_at IS 'Accurate to about a minute. Null if no use has been recorded.';

CREATE TABLE admin.audit_entry (
    id bigint NOT NULL,
    "time" timestamp with time zone DEFAULT now() NOT NULL,
    dry_run boolean NOT NULL,
    principal text NOT NULL COLLATE pg_catalog."C",
    method text NOT NULL COLLATE pg_catalog."C",
    resource text NOT NULL COLLATE pg_catalog."C",
    result text NOT NULL COLLATE pg_catalog."C",
    detail jsonb DEFAULT '{}'::jsonb NOT NULL,
    unchanged_tenant text COLLATE pg_catalog."C"
);
COMMENT ON TABLE admin.audit_entry IS 'One row for each audited call, including dry runs.';
COMMENT ON COLUMN admin.audit_entry.principal IS 'The subject of the caller''s token.';
COMMENT ON COLUMN admin.audit_entry.method IS 'The full name of the RPC, as package.Service/Method.';
COMMENT ON COLUMN admin.audit_entry.resource IS 'The name of the resource that the call concerned.';
COMMENT ON COLUMN admin.audit_entry.result IS 'STARTED, OK, or the reason code of the error.';
COMMENT ON COLUMN admin.audit_entry.detail IS 'The main fields of the request, and counts of what it did. Never a payload or a token.';
COMMENT ON COLUMN admin.audit_entry.unchanged_tenant IS 'The tenant that made the call, if it was rejected or a dry run. Only the latest such entries are kept.';

ALTER TABLE admin.audit_entry ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME admin.audit_entry_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE admin.confirmed_delivery_periods (
    only_row boolean DEFAULT true NOT NULL,
    periods jsonb NOT NULL,
    confirmed_at timestamp with time zone DEFAULT now() NOT NULL,
    CONSTRAINT confirmed_delivery_periods_only_row_check CHECK (only_row)
);
COMMENT ON TABLE admin.confirmed_delivery_periods IS 'How long unfinished and failed deliveries are kept, as an operator has confirmed it or as it needed no consent. Workers apply the longer of each period and their own setting. It has no row until a worker with the deliver role has run.';

CREATE TABLE admin.confirmed_retention (
    only_row boolean DEFAULT true NOT NULL,
    rule jsonb NOT NULL,
    confirmed_at timestamp with time zone DEFAULT now() NOT NULL,
    CONSTRAINT confirmed_retention_only_row_check CHECK (only_row)
);
COMMENT ON TABLE admin.confirmed_retention IS 'The retention rule that an operator has confirmed, or that needed no consent. Workers remove only what both it and their own settings allow. It has no row until a worker with the maintain role has run.';

CREATE TABLE admin.cursor_key (
    id boolean DEFAULT true NOT NULL,
    key bytea NOT NULL,
    CONSTRAINT cursor_key_id_check CHECK (id)
);
COMMENT ON TABLE admin.cursor_key IS 'One row: the key that encrypts the cursors and page tokens of tenants. It grants no access to events.';
COMMENT ON COLUMN admin.cursor_key.id IS 'Always true, so that there is only one row.';

CREATE TABLE admin.database_size (
    day timestamp with time zone NOT NULL,
    bytes bigint NOT NULL,
    lowest_bytes bigint NOT NULL,
    capacity bigint,
    retention jsonb
);
COMMENT ON TABLE admin.database_size IS 'The last and the lowest size of the database on each recent UTC day, with the settings of the worker that measured it.';
COMMENT ON COLUMN admin.database_size.retention IS 'The retention, and the size of each table partition that it will remove. Null if events are kept forever.';

CREATE TABLE admin.erased_item (
    id bigint NOT NULL,
    erasure bigint NOT NULL,
    "time" timestamp with time zone NOT NULL,
    erased_at timestamp with time zone NOT NULL,
    name_hash uuid NOT NULL,
    is_timeless boolean NOT NULL,
    name text NOT NULL COLLATE pg_catalog."C",
    erased_by text NOT NULL
);
COMMENT ON TABLE admin.erased_item IS 'The events and dead letters that were erased. One can be listed more than once. Rows are kept forever.';
COMMENT ON COLUMN admin.erased_item."time" IS 'The event''s occurred_at, or the dead letter''s record_time.';
COMMENT ON COLUMN admin.erased_item.name_hash IS 'The start of the SHA-256 of the name, which can be too long for an index.';

ALTER TABLE admin.erased_item ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME admin.erased_item_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE admin.erasure (
    id bigint NOT NULL,
    state text DEFAULT 'RUNNING'::text NOT NULL COLLATE pg_catalog."C",
    phase text DEFAULT 'STORING'::text NOT NULL COLLATE pg_catalog."C",
    filter text,
    reason text NOT NULL,
    end_offsets jsonb,
    cursor jsonb,
    is_last_pass boolean DEFAULT false NOT NULL,
    last_item bigint DEFAULT 0 NOT NULL,
    erased_item bigint DEFAULT 0 NOT NULL,
    counts jsonb DEFAULT '{}'::jsonb NOT NULL,
    outboxes text[] NOT NULL,
    unreached_outboxes text[] DEFAULT '{}'::text[] NOT NULL,
    waiting_for text,
    error text,
    events_expire_at timestamp with time zone,
    dead_letters_expire_at timestamp with time zone,
    started_by text NOT NULL,
    started_at timestamp with time zone NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL,
    erased_at timestamp with time zone,
    ended_at timestamp with time zone,
    owner text,
    epoch bigint DEFAULT 0 NOT NULL,
    lease_until timestamp with time zone,
    scan jsonb,
    cancelled_deliveries jsonb DEFAULT '[]'::jsonb NOT NULL,
    CONSTRAINT erasure_state_check CHECK ((state = ANY (ARRAY['RUNNING'::text, 'COMPLETED'::text, 'CANCELLED'::text])))
)
WITH (fillfactor='50');
COMMENT ON TABLE admin.erasure IS 'Each request to erase events, and its progress.';
COMMENT ON COLUMN admin.erasure.filter IS 'For an erasure by text, its text and filter as JSON. Null once the erasure has ended, and for one that applies an exported list.';
COMMENT ON COLUMN admin.erasure.end_offsets IS 'The end of each partition of the events topic, which storing must pass.';
COMMENT ON COLUMN admin.erasure.is_last_pass IS 'Storing had passed the end offsets when this search began.';
COMMENT ON COLUMN admin.erasure.last_item IS 'The id of its last row in admin.erased_item. Those above erased_item are still to be erased.';
COMMENT ON COLUMN admin.erasure.outboxes IS 'The ids of the outboxes that the server knew.';
COMMENT ON COLUMN admin.erasure.erased_at IS 'When it last erased something. Servers then drop the events that they have cached.';
COMMENT ON COLUMN admin.erasure.scan IS 'The state of an erasure by text, without the text. Null for any other.';
COMMENT ON COLUMN admin.erasure.cancelled_deliveries IS 'How many deliveries it has cancelled, by subscription.';

ALTER TABLE admin.erasure ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME admin.erasure_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE admin.event_log (
    is_only boolean DEFAULT true NOT NULL,
    kind text NOT NULL,
    is_used boolean DEFAULT false NOT NULL,
    CONSTRAINT event_log_is_only_check CHECK (is_only),
    CONSTRAINT event_log_kind_check CHECK ((kind = ANY (ARRAY['kafka'::text, 'postgres'::text])))
);
COMMENT ON TABLE admin.event_log IS 'One row: which event log this installation has. `weir migrate` adds it to a new database.';
COMMENT ON COLUMN admin.event_log.is_used IS 'The log may have records, so `weir migrate` can no longer choose the other.';

CREATE TABLE admin.event_type (
    type text NOT NULL COLLATE pg_catalog."C",
    description text NOT NULL COLLATE pg_catalog."C",
    schema text NOT NULL COLLATE pg_catalog."C",
    example text NOT NULL COLLATE pg_catalog."C",
    public boolean NOT NULL,
    deprecated boolean NOT NULL,
    etag uuid DEFAULT gen_random_uuid() NOT NULL
);
COMMENT ON TABLE admin.event_type IS 'The description of each event type that has one.';
COMMENT ON COLUMN admin.event_type.schema IS 'A JSON Schema as it was written, or empty.';
COMMENT ON COLUMN admin.event_type.example IS 'An example payload as JSON text, or empty.';
COMMENT ON COLUMN admin.event_type.etag IS 'Replaced by every update, to detect concurrent changes.';

CREATE TABLE admin.ingest_heartbeat (
    only_row boolean DEFAULT true NOT NULL,
    beat_at timestamp with time zone,
    outage_start timestamp with time zone,
    outage_end timestamp with time zone,
    CONSTRAINT ingest_heartbeat_only_row_check CHECK (only_row)
);
COMMENT ON TABLE admin.ingest_heartbeat IS 'When a server could last accept events, and the latest long gap between heartbeats. Written only while a subscription has expect_every_ms.';

CREATE TABLE admin.original (
    is_only boolean DEFAULT true NOT NULL,
    place text,
    is_copy boolean DEFAULT false NOT NULL,
    mark oid,
    database oid,
    CONSTRAINT original_is_only_check CHECK (is_only)
);
COMMENT ON TABLE admin.original IS 'One row: what tells the installation''s own database from a copy of it.';
COMMENT ON COLUMN admin.original.place IS 'Where a worker that uses Kafka or an outbox last found this database. Null if none has.';
COMMENT ON COLUMN admin.original.is_copy IS '`weir restore` took this database for a copy.';
COMMENT ON COLUMN admin.original.mark IS 'The oid of admin.mark in the installation''s own database. Null if Weir 0.13 took this database for a loaded dump, and it has not taken over since.';
COMMENT ON COLUMN admin.original.database IS 'The oid of the installation''s own database. Null until a worker has run, so that an unused database can be a template.';

CREATE TABLE admin.outbox_check (
    outbox text NOT NULL,
    checked_until timestamp with time zone NOT NULL,
    lost_at timestamp with time zone,
    resent_at timestamp with time zone
);
COMMENT ON TABLE admin.outbox_check IS 'How far each outbox has been compared with the event log. A restore or a failover takes it back together with the log.';
COMMENT ON COLUMN admin.outbox_check.checked_until IS 'No loss was found among the entries that were published until then, by the outbox''s clock.';
COMMENT ON COLUMN admin.outbox_check.lost_at IS 'When an entry was published whose record the log has lost. A resend that covers it sets this to null.';
COMMENT ON COLUMN admin.outbox_check.resent_at IS 'When a resend last made entries pending, by the outbox''s clock. They keep their age, so this tells its backlog from a late one.';

CREATE TABLE admin.redrive (
    started_at timestamp with time zone DEFAULT now() NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL,
    ended_at timestamp with time zone,
    lease_until timestamp with time zone,
    snapshot_time timestamp with time zone NOT NULL,
    cursor_time timestamp with time zone,
    cursor_offset bigint,
    epoch bigint DEFAULT 0 NOT NULL,
    cursor_partition integer,
    max_per_second integer NOT NULL,
    dry_run boolean NOT NULL,
    id text NOT NULL COLLATE pg_catalog."C",
    group_id text NOT NULL COLLATE pg_catalog."C",
    state text NOT NULL COLLATE pg_catalog."C",
    filter text NOT NULL COLLATE pg_catalog."C",
    reason text COLLATE pg_catalog."C",
    cursor_topic text COLLATE pg_catalog."C",
    started_by text NOT NULL COLLATE pg_catalog."C",
    owner text COLLATE pg_catalog."C",
    error text COLLATE pg_catalog."C",
    counts jsonb DEFAULT '{}'::jsonb NOT NULL,
    failures integer DEFAULT 0 NOT NULL,
    planned integer
);
COMMENT ON TABLE admin.redrive IS 'Bulk replays of dead letters, and their progress.';
COMMENT ON COLUMN admin.redrive.lease_until IS 'No worker takes over before this time. Without an owner, it is the end of the delay after a failure.';
COMMENT ON COLUMN admin.redrive.snapshot_time IS 'Only dead letters from before this time are replayed, so that the redrive ends.';
COMMENT ON COLUMN admin.redrive.cursor_time IS 'With cursor_topic, cursor_partition and cursor_offset: the last dead letter of the last completed chunk. Null before the first chunk.';
COMMENT ON COLUMN admin.redrive.epoch IS 'The fencing token. Each takeover increments it, and each write checks it.';
COMMENT ON COLUMN admin.redrive.state IS 'RUNNING, PAUSED, COMPLETED or CANCELLED. The last two have ended_at.';
COMMENT ON COLUMN admin.redrive.reason IS 'Only dead letters with this reason are replayed. Null selects all.';
COMMENT ON COLUMN admin.redrive.started_by IS 'The subject of the caller''s token.';
COMMENT ON COLUMN admin.redrive.owner IS 'The worker that holds the lease.';
COMMENT ON COLUMN admin.redrive.error IS 'A message that says why the redrive has failed or is waiting.';
COMMENT ON COLUMN admin.redrive.counts IS 'The number of dead letters with each outcome.';
COMMENT ON COLUMN admin.redrive.failures IS 'The number of consecutive failed chunks.';
COMMENT ON COLUMN admin.redrive.planned IS 'How many dead letters it covered when it started. Null if they were not all counted.';

CREATE TABLE admin.relayed_outbox (
    relayed_at timestamp with time zone DEFAULT now() NOT NULL,
    is_own_database boolean NOT NULL,
    outbox text NOT NULL,
    address text NOT NULL,
    database_id text,
    worker text NOT NULL
);
COMMENT ON TABLE admin.relayed_outbox IS 'Each database from which a worker has relayed an outbox, until it is forgotten. It shows an outbox that has left WEIR_OUTBOXES.';
COMMENT ON COLUMN admin.relayed_outbox.relayed_at IS 'When a working relay last reported.';
COMMENT ON COLUMN admin.relayed_outbox.is_own_database IS 'The outbox has the URL of Weir''s own database, so Weir can read it without WEIR_OUTBOXES.';
COMMENT ON COLUMN admin.relayed_outbox.address IS 'The database and the host in the outbox''s URL. It has no credentials.';
COMMENT ON COLUMN admin.relayed_outbox.database_id IS 'The cluster''s system identifier and the database''s oid. Null if the relay may not read them.';
COMMENT ON COLUMN admin.relayed_outbox.worker IS 'The worker that reported last.';

CREATE TABLE admin.restore (
    id integer NOT NULL,
    held_at timestamp with time zone DEFAULT now() NOT NULL,
    released_at timestamp with time zone,
    erasure bigint,
    has_erased_list boolean DEFAULT false NOT NULL,
    resend_since timestamp with time zone,
    outboxes jsonb DEFAULT '{}'::jsonb NOT NULL,
    last_stored_at timestamp with time zone,
    storing_since timestamp with time zone,
    acknowledged_at timestamp with time zone
);
COMMENT ON TABLE admin.restore IS 'Each hold that `weir restore` has placed. It lasts while released_at is null. Rows are kept forever.';
COMMENT ON COLUMN admin.restore.erasure IS 'The erasure of the last list that was given. Null if there was none, or it was empty.';
COMMENT ON COLUMN admin.restore.resend_since IS 'The backup may lack the outbox entries that were published since then. Null if the event log is Kafka.';
COMMENT ON COLUMN admin.restore.outboxes IS 'For the id of each outbox, whether those entries have been made pending again.';
COMMENT ON COLUMN admin.restore.last_stored_at IS 'When a checkpoint of the backup last changed, or the oldest accept time that was read during the hold, if that is earlier. Null if the backup has no checkpoint.';
COMMENT ON COLUMN admin.restore.storing_since IS 'When a worker first set out to store events during the hold.';
COMMENT ON COLUMN admin.restore.acknowledged_at IS 'When an operator confirmed that the events since the backup were sent again, or stay lost. It matters only if resend_since is set.';

ALTER TABLE admin.restore ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME admin.restore_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE admin.source (
    key bigint NOT NULL,
    id text NOT NULL COLLATE pg_catalog."C",
    description text NOT NULL COLLATE pg_catalog."C",
    scheme jsonb NOT NULL,
    locations jsonb NOT NULL,
    tenant text COLLATE pg_catalog."C",
    secrets bytea NOT NULL,
    old_secret_expires_at timestamp with time zone,
    revision integer DEFAULT 1 NOT NULL,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL,
    accepted_count bigint DEFAULT 0 NOT NULL,
    rejected_counts jsonb DEFAULT '{}'::jsonb NOT NULL,
    last_accepted_at timestamp with time zone,
    last_handshake_at timestamp with time zone,
    duplicate_count bigint DEFAULT 0 NOT NULL,
    conflict_count bigint DEFAULT 0 NOT NULL,
    missing_id_count bigint DEFAULT 0 NOT NULL,
    missing_type_count bigint DEFAULT 0 NOT NULL,
    kept jsonb DEFAULT '{}'::jsonb NOT NULL,
    id_covers_query boolean DEFAULT false NOT NULL,
    reads_arrays boolean DEFAULT false NOT NULL,
    reads_shopify_events boolean DEFAULT false NOT NULL
);
COMMENT ON TABLE admin.source IS 'The URLs at which providers'' webhooks become events.';
COMMENT ON COLUMN admin.source.key IS 'Tells a source from an earlier one with the same id.';
COMMENT ON COLUMN admin.source.locations IS 'Where a custom or token source finds an event''s id, type and subject.';
COMMENT ON COLUMN admin.source.secrets IS 'The secret, and after a rotation the previous one, encrypted with WEIR_SECRET_KEYS.';
COMMENT ON COLUMN admin.source.revision IS 'Counts updates and rotations.';
COMMENT ON COLUMN admin.source.rejected_counts IS 'The number of rejected requests, by reason.';
COMMENT ON COLUMN admin.source.duplicate_count IS 'Workers add to this and to conflict_count, in the transaction that records the repeats.';
COMMENT ON COLUMN admin.source.kept IS 'The headers and query parameters that the source keeps, besides its provider''s.';
COMMENT ON COLUMN admin.source.id_covers_query IS 'Whether the hash that replaces a missing id covers the kept query. It is set when the source is created.';
COMMENT ON COLUMN admin.source.reads_arrays IS 'Whether its locations reach into arrays. It is set when the source is created or they change.';
COMMENT ON COLUMN admin.source.reads_shopify_events IS 'Whether it finds the action and the subject of Shopify''s Events deliveries. It is set when the source is created.';

ALTER TABLE admin.source ALTER COLUMN key ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME admin.source_key_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE admin.source_rejection (
    source bigint NOT NULL,
    id bigint NOT NULL,
    rejected_at timestamp with time zone NOT NULL,
    reason text NOT NULL COLLATE pg_catalog."C",
    delivery_id text NOT NULL COLLATE pg_catalog."C",
    likely_cause text NOT NULL COLLATE pg_catalog."C",
    verified boolean NOT NULL
);
COMMENT ON TABLE admin.source_rejection IS 'Each source''s latest rejected requests, without their bodies.';
COMMENT ON COLUMN admin.source_rejection.verified IS 'The signature was valid. Such rows have their own limit, so that others cannot push them out.';

ALTER TABLE admin.source_rejection ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME admin.source_rejection_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE admin.tenant (
    id text NOT NULL COLLATE pg_catalog."C",
    display_name text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    limits jsonb DEFAULT '{}'::jsonb NOT NULL
);
COMMENT ON TABLE admin.tenant IS 'Each tenant that has had a token or has been updated. Events and subscriptions need no row here.';
COMMENT ON COLUMN admin.tenant.limits IS 'The limits that are set for this tenant. For the others, the defaults apply.';

CREATE TABLE admin.tenant_budget (
    tenant text NOT NULL COLLATE pg_catalog."C",
    spent_until timestamp with time zone NOT NULL
)
WITH (fillfactor='50');
COMMENT ON TABLE admin.tenant_budget IS 'A token bucket for what the recoveries and retries of a tenant write.';
COMMENT ON COLUMN admin.tenant_budget.spent_until IS 'They wait until this time. The further it is in the past, the more is left.';

CREATE TABLE admin.tenant_token (
    id bigint NOT NULL,
    tenant text NOT NULL COLLATE pg_catalog."C",
    hash bytea NOT NULL,
    read_only boolean NOT NULL,
    description text NOT NULL COLLATE pg_catalog."C",
    created_at timestamp with time zone NOT NULL,
    expires_at timestamp with time zone NOT NULL
);
COMMENT ON TABLE admin.tenant_token IS 'The bearer tokens of tenants. Creating one removes some that expired a week ago.';
COMMENT ON COLUMN admin.tenant_token.hash IS 'The SHA-256 of the secret, which is not stored.';

ALTER TABLE admin.tenant_token ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME admin.tenant_token_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE admin.viewer_key (
    id uuid DEFAULT gen_random_uuid() NOT NULL,
    tenant text COLLATE pg_catalog."C",
    secret bytea NOT NULL,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    api_key_hash bytea
);
COMMENT ON TABLE admin.viewer_key IS 'The keys that sign viewer tokens, which are not stored. A key is valid for three hours. Creating one removes some older ones.';
COMMENT ON COLUMN admin.viewer_key.tenant IS 'Null if the key signs viewer tokens without a tenant.';
COMMENT ON COLUMN admin.viewer_key.api_key_hash IS 'The API key that creates the tokens, if they end with it. It has no foreign key, because a server accepts a deleted API key for a few seconds.';

CREATE TABLE admin.worker_fault (
    worker text NOT NULL,
    faults jsonb NOT NULL,
    reported_at timestamp with time zone DEFAULT now() NOT NULL
);
COMMENT ON TABLE admin.worker_fault IS 'The background tasks that keep failing in a worker. A healthy worker has no row, and a row counts only while it is refreshed.';

ALTER TABLE ONLY admin.alert_state
    ADD CONSTRAINT alert_state_pkey PRIMARY KEY (only_row);

ALTER TABLE ONLY admin.api_key
    ADD CONSTRAINT api_key_pkey PRIMARY KEY (id);

ALTER TABLE ONLY admin.audit_entry
    ADD CONSTRAINT audit_entry_pkey PRIMARY KEY (id);

ALTER TABLE ONLY admin.confirmed_delivery_periods
    ADD CONSTRAINT confirmed_delivery_periods_pkey PRIMARY KEY (only_row);

ALTER TABLE ONLY admin.confirmed_retention
    ADD CONSTRAINT confirmed_retention_pkey PRIMARY KEY (only_row);

ALTER TABLE ONLY admin.cursor_key
    ADD CONSTRAINT cursor_key_pkey PRIMARY KEY (id);

ALTER TABLE ONLY admin.database_size
    ADD CONSTRAINT database_size_pkey PRIMARY KEY (day);

ALTER TABLE ONLY admin.erased_item
    ADD CONSTRAINT erased_item_pkey PRIMARY KEY (id);

ALTER TABLE ONLY admin.erasure
    ADD CONSTRAINT erasure_pkey PRIMARY KEY (id);

ALTER TABLE ONLY admin.event_log
    ADD CONSTRAINT event_log_pkey PRIMARY KEY (is_only);

ALTER TABLE ONLY admin.event_type
    ADD CONSTRAINT event_type_pkey PRIMARY KEY (type);

ALTER TABLE ONLY admin.ingest_heartbeat
    ADD CONSTRAINT ingest_heartbeat_pkey PRIMARY KEY (only_row);

ALTER TABLE ONLY admin.original
    ADD CONSTRAINT original_pkey PRIMARY KEY (is_only);

ALTER TABLE ONLY admin.outbox_check
    ADD CONSTRAINT outbox_check_pkey PRIMARY KEY (outbox);

ALTER TABLE ONLY admin.redrive
    ADD CONSTRAINT redrive_pkey PRIMARY KEY (id);

ALTER TABLE ONLY admin.relayed_outbox
    ADD CONSTRAINT relayed_outbox_pkey PRIMARY KEY (outbox, address);

ALTER TABLE ONLY admin.restore
    ADD CONSTRAINT restore_pkey PRIMARY KEY (id);

ALTER TABLE ONLY admin.source
    ADD CONSTRAINT source_id_key UNIQUE (id);

ALTER TABLE ONLY admin.source
    ADD CONSTRAINT source_pkey PRIMARY KEY (key);

ALTER TABLE ONLY admin.source_rejection
    ADD CONSTRAINT source_rejection_pkey PRIMARY KEY (source, id);

ALTER TABLE ONLY admin.tenant_budget
    ADD CONSTRAINT tenant_budget_pkey PRIMARY KEY (tenant);

ALTER TABLE ONLY admin.tenant
    ADD CONSTRAINT tenant_pkey PRIMARY KEY (id);

ALTER TABLE ONLY admin.tenant_token
    ADD CONSTRAINT tenant_token_pkey PRIMARY KEY (tenant, id);

ALTER TABLE ONLY admin.viewer_key
    ADD CONSTRAINT viewer_key_pkey PRIMARY KEY (id);

ALTER TABLE ONLY admin.worker_fault
    ADD CONSTRAINT worker_fault_pkey PRIMARY KEY (worker);
COMMENT ON INDEX admin.alert_state_pkey IS 'Allows only one row.';
COMMENT ON INDEX admin.api_key_pkey IS 'Finds an API key by id, and lists the keys.';
COMMENT ON INDEX admin.audit_entry_pkey IS 'Finds an entry to record its result, and lists the entries, newest first.';

CREATE INDEX audit_entry_unchanged_idx ON admin.audit_entry USING btree (unchanged_tenant, id) WHERE (unchanged_tenant IS NOT NULL);
COMMENT ON INDEX admin.audit_entry_unchanged_idx IS 'Finds the oldest entries of a tenant''s calls that changed nothing, to delete them.';
COMMENT ON INDEX admin.confirmed_delivery_periods_pkey IS 'Allows only one row.';
COMMENT ON INDEX admin.confirmed_retention_pkey IS 'Allows only one row.';
COMMENT ON INDEX admin.cursor_key_pkey IS 'Allows only one row.';
COMMENT ON INDEX admin.database_size_pkey IS 'Finds today''s row to update it, and reads the recent days in order.';

CREATE INDEX erased_item_erasure_idx ON admin.erased_item USING btree (erasure, id);
COMMENT ON INDEX admin.erased_item_erasure_idx IS 'Finds the items that an erasure has not yet erased.';

CREATE INDEX erased_item_name_idx ON admin.erased_item USING btree (name_hash);
COMMENT ON INDEX admin.erased_item_name_idx IS 'Finds an item by source and id, for storing and for journeys.';
COMMENT ON INDEX admin.erased_item_pkey IS 'Reads all items in order, a page at a time.';

CREATE INDEX erased_item_time_idx ON admin.erased_item USING btree ("time");
COMMENT ON INDEX admin.erased_item_time_idx IS 'Finds the items with given times, and the latest time, after which storing need not look an event up.';

CREATE INDEX erasure_erased_idx ON admin.erasure USING btree (erased_at);
COMMENT ON INDEX admin.erasure_erased_idx IS 'Finds the latest erased_at, and the erasures that erased something recently.';

CREATE INDEX erasure_open_idx ON admin.erasure USING btree (id) WHERE ((state = 'RUNNING'::text) OR (erased_item < last_item));
COMMENT ON INDEX admin.erasure_open_idx IS 'Finds the erasures that have work left.';
COMMENT ON INDEX admin.erasure_pkey IS 'Finds an erasure by id, and lists the erasures, newest first.';
COMMENT ON INDEX admin.event_log_pkey IS 'Allows only one row.';
COMMENT ON INDEX admin.event_type_pkey IS 'Finds the description of an event type, and lists the descriptions.';
COMMENT ON INDEX admin.ingest_heartbeat_pkey IS 'Keeps the table to one row.';
COMMENT ON INDEX admin.original_pkey IS 'Allows only one row.';
COMMENT ON INDEX admin.outbox_check_pkey IS 'Finds how far an outbox has been compared with the event log.';

CREATE UNIQUE INDEX redrive_open_idx ON admin.redrive USING btree (group_id) WHERE (ended_at IS NULL);
COMMENT ON INDEX admin.redrive_open_idx IS 'Finds the unfinished redrives, and allows only one for each consumer group.';

CREATE INDEX redrive_page_idx ON admin.redrive USING btree (started_at DESC, id);
COMMENT ON INDEX admin.redrive_page_idx IS 'Lists the redrives, newest first.';
COMMENT ON INDEX admin.redrive_pkey IS 'Finds a redrive by id.';
COMMENT ON INDEX admin.relayed_outbox_pkey IS 'Finds the row that a relay''s report renews.';

CREATE UNIQUE INDEX restore_held_idx ON admin.restore USING btree ((true)) WHERE (released_at IS NULL);
COMMENT ON INDEX admin.restore_held_idx IS 'Finds the current hold, and allows only one.';
COMMENT ON INDEX admin.restore_pkey IS 'Finds the latest restore.';
COMMENT ON INDEX admin.source_id_key IS 'Finds a source by id, and lists the sources.';
COMMENT ON INDEX admin.source_pkey IS 'Finds a source by key, to record its activity.';
COMMENT ON INDEX admin.source_rejection_pkey IS 'Lists a source''s latest rejections, and finds its oldest rejections to delete them.';
COMMENT ON INDEX admin.tenant_budget_pkey IS 'Finds a tenant''s budget to charge it.';
COMMENT ON INDEX admin.tenant_pkey IS 'Finds a tenant by id.';

CREATE INDEX tenant_token_expiry_idx ON admin.tenant_token USING btree (expires_at);
COMMENT ON INDEX admin.tenant_token_expiry_idx IS 'Finds expired tokens to delete them.';

CREATE UNIQUE INDEX tenant_token_hash_idx ON admin.tenant_token USING btree (hash);
COMMENT ON INDEX admin.tenant_token_hash_idx IS 'Finds the token that a request presents.';
COMMENT ON INDEX admin.tenant_token_pkey IS 'Finds a token by name, and lists a tenant''s tokens.';

CREATE INDEX viewer_key_age_idx ON admin.viewer_key USING btree (created_at);
COMMENT ON INDEX admin.viewer_key_age_idx IS 'Finds expired keys to delete them.';
COMMENT ON INDEX admin.viewer_key_pkey IS 'Finds the key that signed a viewer token.';

CREATE INDEX viewer_key_tenant_idx ON admin.viewer_key USING btree (tenant);
COMMENT ON INDEX admin.viewer_key_tenant_idx IS 'Finds a tenant''s keys, to sign a token or to revoke them.';
COMMENT ON INDEX admin.worker_fault_pkey IS 'Finds a worker''s row to refresh or delete it.';

CREATE TRIGGER drop_mark AFTER INSERT OR DELETE OR TRUNCATE ON admin.original FOR EACH STATEMENT EXECUTE FUNCTION admin.drop_mark();

ALTER TABLE admin.original ENABLE ALWAYS TRIGGER drop_mark;

CREATE TRIGGER follow_move BEFORE INSERT OR UPDATE ON admin.original FOR EACH ROW EXECUTE FUNCTION admin.follow_move();

ALTER TABLE admin.original ENABLE REPLICA TRIGGER follow_move;

CREATE TRIGGER hide_from_old_workers BEFORE UPDATE OF epoch ON admin.erasure FOR EACH ROW WHEN (((old.scan ? 'unfinished'::text) AND ((old.scan ->> 'isCounting'::text) = 'true'::text) AND (current_setting('weir.feature_level'::text, true) = '34'::text))) EXECUTE FUNCTION admin.skip_row();

CREATE TRIGGER require_version BEFORE UPDATE OF owner ON admin.erasure FOR EACH ROW WHEN ((new.owner IS NOT NULL)) EXECUTE FUNCTION delivery.require_version();

ALTER TABLE ONLY admin.source_rejection
    ADD CONSTRAINT source_rejection_source_fkey FOREIGN KEY (source) REFERENCES admin.source(key) ON DELETE CASCADE;

ALTER TABLE ONLY admin.tenant_token
    ADD CONSTRAINT tenant_token_tenant_fkey FOREIGN KEY (tenant) REFERENCES admin.tenant(id) ON DELETE CASCADE;

ALTER TABLE ONLY admin.viewer_key
    ADD CONSTRAINT viewer_key_tenant_fkey FOREIGN KEY (tenant) REFERENCES admin.tenant(id) ON DELETE CASCADE;
