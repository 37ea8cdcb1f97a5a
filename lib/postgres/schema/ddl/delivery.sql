-- Generated from migrations/ for reading. To update it, run: npm test -- postgres/schema/schema.test --update

CREATE SCHEMA delivery;

CREATE TYPE delivery.outcome AS ENUM (
    'REJECTED',
    'RETRIES_EXHAUSTED',
    'EXPIRED',
    'EVENT_REMOVED',
    'EVENT_ERASED',
    'CANCELLED',
    'SUBSCRIPTION_DELETED',
    'TYPE_NOT_PUBLIC',
    'COALESCED'
);

CREATE FUNCTION delivery.keep_start_before_inserted() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    AS $$
begin
  if (select true from delivery.queue_start order by subscription desc, version desc limit 1) then
    perform delivery.move_start_back(subscription, min(due_at), min(greatest(created_at, not_before)), min(position))
    from inserted group by subscription order by subscription;
  end if;
  return null;
end $$;

CREATE FUNCTION delivery.keep_start_before_updated() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
  perform delivery.move_start_back(new.subscription, new.due_at, greatest(new.created_at, new.not_before), new.position);
  return null;
end $$;

CREATE FUNCTION delivery.lock_operator_subscriptions() RETURNS uuid
    LANGUAGE plpgsql
    AS $$
begin
  perform pg_advisory_xact_lock_shared(hashtext('weir.subscriptions'));
  return (select version from delivery.subscription_list);
end $$;

CREATE TABLE delivery.subscription (
    key integer NOT NULL,
    uid uuid DEFAULT gen_random_uuid() NOT NULL,
    id text NOT NULL COLLATE pg_catalog."C",
    revision integer DEFAULT 1 NOT NULL,
    description text NOT NULL,
    filter text NOT NULL,
    ordered boolean NOT NULL,
    retry jsonb NOT NULL,
    destination jsonb NOT NULL,
    secrets bytea,
    state text DEFAULT 'ACTIVE'::text NOT NULL COLLATE pg_catalog."C",
    disabled_reason text,
    disabled_at timestamp with time zone,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL,
    deleted_at timestamp with time zone,
    tenant text GENERATED ALWAYS AS ("substring"(id, '^(.*)/'::text)) STORED COLLATE pg_catalog."C",
    delay_ms bigint DEFAULT 0 NOT NULL,
    late_after_ms bigint,
    expect_every_ms bigint,
    filter_changed_at timestamp with time zone,
    failure_events boolean DEFAULT false NOT NULL,
    created_by_operator boolean DEFAULT false NOT NULL,
    CONSTRAINT subscription_state_check CHECK ((state = ANY (ARRAY['ACTIVE'::text, 'PAUSED'::text, 'DISABLED'::text])))
);
COMMENT ON COLUMN delivery.subscription.id IS 'ID for the operator''s subscriptions, and TENANT/ID for a tenant''s. TENANT is not encoded, and may have slashes.';
COMMENT ON COLUMN delivery.subscription.secrets IS 'Signing keys and header values, encrypted with WEIR_SECRET_KEYS.';
COMMENT ON COLUMN delivery.subscription.deleted_at IS 'A deleted subscription keeps its row until its last delivery is removed.';
COMMENT ON COLUMN delivery.subscription.tenant IS 'Null for the operator''s subscriptions.';
COMMENT ON COLUMN delivery.subscription.delay_ms IS 'A new delivery is due this long after its event was accepted or recorded.';
COMMENT ON COLUMN delivery.subscription.late_after_ms IS 'A delivery that stays unfinished for this long is late. Null means the default.';
COMMENT ON COLUMN delivery.subscription.expect_every_ms IS 'A matching event should come at least this often. Null if none is expected.';
COMMENT ON COLUMN delivery.subscription.filter_changed_at IS 'The filter has been the same since then. Null if it has never changed.';
COMMENT ON COLUMN delivery.subscription.failure_events IS 'Each delivery that fails queues a notice of the kind failure, which is never dropped.';
COMMENT ON COLUMN delivery.subscription.created_by_operator IS 'The operator created it for a tenant. Weir 0.12 and earlier leave it false.';

CREATE FUNCTION delivery.lock_tenant_subscriptions(tenants text[]) RETURNS SETOF delivery.subscription
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    AS $$
begin
  perform pg_advisory_xact_lock_shared(hashtext('weir.tenants'), number)
    from (select distinct delivery.tenant_lock(one) as number from unnest(tenants) as one order by 1) as locks;
  return query select * from delivery.subscription where tenant = any(tenants) and deleted_at is null;
end $$;

CREATE FUNCTION delivery.move_start_back(queue_key integer, due timestamp with time zone, joined timestamp with time zone, place bigint) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    AS $$
begin
  if (select due < proposed_due_from or joined < proposed_backlog_from or place < proposed_position_from
    from delivery.queue_start where subscription = queue_key order by version desc limit 1)
  then
    update delivery.queue_start
    set due_from = least(due_from, due), proposed_due_from = least(proposed_due_from, due),
      backlog_from = least(backlog_from, joined), proposed_backlog_from = least(proposed_backlog_from, joined),
      position_from = least(position_from, place), proposed_position_from = least(proposed_position_from, place)
    where subscription = queue_key;
  end if;
end $$;
COMMENT ON FUNCTION delivery.move_start_back(queue_key integer, due timestamp with time zone, joined timestamp with time zone, place bigint) IS 'Moves a queue''s start, and the proposal for it, back to a delivery that is before them.';

CREATE FUNCTION delivery.record_filter_change() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
  new.filter_changed_at = clock_timestamp();
  return new;
end $$;

CREATE FUNCTION delivery.record_purged() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
  insert into delivery.purged
  select subscription, max(created_at) from removed group by subscription order by subscription
  on conflict (subscription) do update set newest_created_at = excluded.newest_created_at
  where purged.newest_created_at < excluded.newest_created_at;
  return null;
end $$;

CREATE FUNCTION delivery.record_unsuccessful() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
  execute 'delete from delivery.unsuccessful as earlier using removed
    where (earlier.occurred_at, earlier.event_hash, earlier.subscription) = (removed.occurred_at, removed.event_hash, removed.subscription)';
  insert into delivery.unsuccessful (occurred_at, finished_at, event_hash, subscription, outcome)
  select occurred_at, finished_at, event_hash, subscription, coalesce(failure_reason, state)::delivery.outcome from removed
  where state in ('FAILED', 'CANCELLED', 'COALESCED')
    and (select deleted_at is null from delivery.subscription where key = removed.subscription)
  order by occurred_at, event_hash;
  return null;
end $$;
COMMENT ON FUNCTION delivery.record_unsuccessful() IS 'Remembers how the removed deliveries ended that did not succeed, whichever statement removes them.';

CREATE FUNCTION delivery.reject_unknown_plan() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
  raise object_not_in_prerequisite_state using
    message = 'A worker that is too old for this recovery tried to run it. An upgraded worker will.';
end $$;

CREATE FUNCTION delivery.require_version() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
declare
  needed text := (
    select version from migration.minimum_version
    where feature_level > coalesce(nullif(current_setting('weir.feature_level', true), '')::integer, 0));
begin
  if needed is not null then
    raise object_not_in_prerequisite_state using message = format(
      'This database needs Weir %s or newer. Stop this process, and start the current version. No event is lost.', needed);
  end if;
  return new;
end $$;

CREATE FUNCTION delivery.tenant_lock(tenant text) RETURNS integer
    LANGUAGE sql IMMUTABLE
    RETURN (hashtext(tenant) & 63);

CREATE TABLE delivery.attempt (
    delivery bigint NOT NULL,
    "time" timestamp with time zone NOT NULL,
    duration_ms double precision NOT NULL,
    http_status smallint,
    probe boolean NOT NULL,
    outcome text NOT NULL COLLATE pg_catalog."C",
    response_preview text,
    error text,
    location text,
    text_removed boolean DEFAULT false NOT NULL,
    consumer text COLLATE pg_catalog."C",
    consumer_version text COLLATE pg_catalog."C",
    principal text,
    skipped boolean DEFAULT false NOT NULL
);
COMMENT ON COLUMN delivery.attempt.text_removed IS 'It had a response, location or error, which was removed to save space.';
COMMENT ON COLUMN delivery.attempt.consumer IS 'Who pulled the delivery. Null for a webhook, and if Weir 0.8 began or ended the lease.';
COMMENT ON COLUMN delivery.attempt.skipped IS 'The attempt succeeded without running a handler, because the consumer''s inbox had already handled the event.';

CREATE TABLE delivery.attempt_count (
    "time" timestamp with time zone NOT NULL,
    total_ms double precision NOT NULL,
    subscription integer NOT NULL,
    succeeded integer NOT NULL,
    failed integer NOT NULL,
    duration_bin smallint NOT NULL
)
WITH (fillfactor='80');
COMMENT ON TABLE delivery.attempt_count IS 'A histogram of attempts by duration, for each subscription and five minutes.';

CREATE TABLE delivery.cancellation_step (
    recovery bigint NOT NULL,
    started_at timestamp with time zone NOT NULL,
    ended_at timestamp with time zone NOT NULL,
    cancelled integer NOT NULL
);
COMMENT ON TABLE delivery.cancellation_step IS 'The periods in which a cancellation held its queue''s lock and cancelled deliveries. Nothing else can have cancelled a delivery of that queue in them.';

CREATE TABLE delivery.consumer (
    subscription integer NOT NULL,
    name text NOT NULL,
    client text NOT NULL,
    first_seen_at timestamp with time zone NOT NULL,
    last_seen_at timestamp with time zone NOT NULL,
    stopped_at timestamp with time zone,
    has_vanished boolean DEFAULT false NOT NULL,
    substitute_minutes integer DEFAULT 0 NOT NULL
)
WITH (fillfactor='50');
COMMENT ON TABLE delivery.consumer IS 'The programs that pull a subscription. All that send no name share the empty one.';
COMMENT ON COLUMN delivery.consumer.name IS 'The name of the consumer. If it sends the id of its instance, a tab and that id follow.';
COMMENT ON COLUMN delivery.consumer.has_vanished IS 'It went silent without saying that it stops, while Weir was available.';
COMMENT ON COLUMN delivery.consumer.substitute_minutes IS 'In how many different minutes it has called again while a consumer of its subscription had vanished.';

CREATE SEQUENCE delivery."position"
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;

CREATE TABLE delivery.delivery (
    id bigint NOT NULL,
    "position" bigint DEFAULT nextval('delivery."position"'::regclass) NOT NULL,
    occurred_at timestamp with time zone NOT NULL,
    stored_at timestamp with time zone DEFAULT now() NOT NULL,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    queued_at timestamp with time zone DEFAULT now() NOT NULL,
    due_at timestamp with time zone DEFAULT now(),
    leased_at timestamp with time zone,
    finished_at timestamp with time zone,
    order_key bigint,
    event_hash uuid NOT NULL,
    coalesce_key uuid,
    subscription integer NOT NULL,
    data_size integer NOT NULL,
    attempt_count integer DEFAULT 0 NOT NULL,
    schedule_start integer DEFAULT 0 NOT NULL,
    state text DEFAULT 'PENDING'::text NOT NULL COLLATE pg_catalog."C",
    failure_reason text COLLATE pg_catalog."C",
    source text NOT NULL COLLATE pg_catalog."C",
    event_id text NOT NULL COLLATE pg_catalog."C",
    event_type text COLLATE pg_catalog."C",
    is_erased boolean DEFAULT false NOT NULL,
    age_from timestamp with time zone,
    suspicion text COLLATE pg_catalog."C",
    not_before timestamp with time zone,
    cancelled_at timestamp with time zone,
    group_key bigint,
    wait_id bigint,
    overdue text COLLATE pg_catalog."C",
    postpone_count integer DEFAULT 0 NOT NULL,
    leased_by text,
    earlier_holders text[]
)
WITH (autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='10000');
COMMENT ON COLUMN delivery.delivery."position" IS 'The order within the queue. A manual retry assigns a new one.';
COMMENT ON COLUMN delivery.delivery.due_at IS 'The next attempt, or the end of a pull lease. Null if finished, or waiting for an earlier delivery with the same order_key.';
COMMENT ON COLUMN delivery.delivery.order_key IS 'A hash of the partition key, if the subscription is ordered.';
COMMENT ON COLUMN delivery.delivery.event_hash IS 'A hash of source and event_id, which together may be too long for an index entry.';
COMMENT ON COLUMN delivery.delivery.coalesce_key IS 'A hash of source and subject, if the subscription coalesces.';
COMMENT ON COLUMN delivery.delivery.event_type IS 'Only for a tenant''s delivery, which is hidden and cancelled if the type stops being public.';
COMMENT ON COLUMN delivery.delivery.is_erased IS 'Its event was erased, so it is not sent again and its attempts keep no text of the receiver.';
COMMENT ON COLUMN delivery.delivery.age_from IS 'When its event was accepted or recorded, or a recovery or retry queued it, but not before the end of its delay. Every delivery has one.';
COMMENT ON COLUMN delivery.delivery.suspicion IS 'IN_RUN while it is leased in a run of its order key. After a pull lease has expired: RUN_EXPIRED, SUSPECTED, or ISOLATED if it is handed out alone.';
COMMENT ON COLUMN delivery.delivery.not_before IS 'The end of its delay or postponement. Once it is first of its order key, also the time until which it waited behind such a delivery.';
COMMENT ON COLUMN delivery.delivery.cancelled_at IS 'When it was cancelled, if it was leased then. It finishes only when the lease ends, and an undo finds it by either time.';
COMMENT ON COLUMN delivery.delivery.group_key IS 'A positive hash of the field that the subscription''s fair_by named when the delivery was created. It is 0 if the event lacks that field, and null if there was no fair_by or the event was erased.';
COMMENT ON COLUMN delivery.delivery.wait_id IS 'The waiting pull to which storing leased it. That lease is current while leased_at equals stored_at.';
COMMENT ON COLUMN delivery.delivery.overdue IS 'Why the last look for its event''s follow-up found none: NO_FOLLOW_UP or NO_VALUE. It means nothing once the delivery has finished.';
COMMENT ON COLUMN delivery.delivery.postpone_count IS 'How often a consumer has postponed it. Weir 0.8 and earlier do not count.';
COMMENT ON COLUMN delivery.delivery.leased_by IS 'Who pulled it: the name of the consumer, its version and its principal, with tabs between them.';
COMMENT ON COLUMN delivery.delivery.earlier_holders IS 'The latest values of leased_by whose leases ended without an attempt. Cleared when a handler succeeds.';

ALTER TABLE delivery.delivery ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME delivery.delivery_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE delivery.failure_summary (
    subscription integer NOT NULL,
    last_error_at timestamp with time zone,
    last_http_status smallint,
    last_error text,
    unreported integer DEFAULT 0 NOT NULL,
    unreported_reason text,
    report_at timestamp with time zone DEFAULT '-infinity'::timestamp with time zone NOT NULL,
    announced_at timestamp with time zone,
    circuit_announced boolean DEFAULT false NOT NULL
)
WITH (fillfactor='50');
COMMENT ON TABLE delivery.failure_summary IS 'The last error of each subscription that has had one, and which events about it are still to be published.';
COMMENT ON COLUMN delivery.failure_summary.unreported IS 'Failed deliveries that no weir.subscription.delivery_failed event has counted yet.';
COMMENT ON COLUMN delivery.failure_summary.report_at IS 'The earliest time of the next delivery_failed event.';
COMMENT ON COLUMN delivery.failure_summary.announced_at IS 'When an event last announced a problem. Null once a recovered event has followed.';
COMMENT ON COLUMN delivery.failure_summary.circuit_announced IS 'A circuit_opened event was published, and neither a recovered event nor a resume has followed.';

CREATE TABLE delivery.finish_count (
    subscription integer NOT NULL,
    "time" timestamp with time zone NOT NULL,
    count integer NOT NULL
)
WITH (fillfactor='50');
COMMENT ON TABLE delivery.finish_count IS 'How many deliveries finished in each ten seconds of the last few minutes. It shows how a backlog moves.';

CREATE TABLE delivery.held_event (
    occurred_at timestamp with time zone NOT NULL,
    event_hash uuid NOT NULL,
    envelope text NOT NULL,
    data bytea
);
COMMENT ON TABLE delivery.held_event IS 'Expired events that unfinished or failed deliveries still need.';
COMMENT ON COLUMN delivery.held_event.event_hash IS 'A hash of the source and id, as in delivery.delivery.';
COMMENT ON COLUMN delivery.held_event.envelope IS 'Everything but the payload, as JSON.';

CREATE TABLE delivery.last_match (
    subscription integer NOT NULL,
    watched_since timestamp with time zone NOT NULL,
    accepted_at timestamp with time zone,
    stored_until timestamp with time zone DEFAULT '-infinity'::timestamp with time zone NOT NULL
)
WITH (fillfactor='50');
COMMENT ON TABLE delivery.last_match IS 'One row for each subscription with expect_every_ms. Storing writes it, so it is apart from the queue, which pulls lock.';
COMMENT ON COLUMN delivery.last_match.watched_since IS 'When expect_every_ms or the filter was last set.';
COMMENT ON COLUMN delivery.last_match.accepted_at IS 'When the last matching event was accepted, to within a second. Null if none has come.';
COMMENT ON COLUMN delivery.last_match.stored_until IS 'Every event that was accepted before this time had been stored, when a worker last found the next one missing.';

CREATE TABLE delivery.notice (
    kind text NOT NULL COLLATE pg_catalog."C",
    id bigint NOT NULL,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    body text NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0.02');
ALTER TABLE ONLY delivery.notice ALTER COLUMN body SET STORAGE EXTERNAL;
COMMENT ON TABLE delivery.notice IS 'An outbox: committed changes that are still to be published to the event log.';

ALTER TABLE delivery.notice ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME delivery.notice_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE delivery.publisher (
    kind text NOT NULL COLLATE pg_catalog."C",
    owner text,
    epoch bigint DEFAULT 0 NOT NULL,
    lease_until timestamp with time zone
)
WITH (fillfactor='10');
COMMENT ON TABLE delivery.publisher IS 'One lease for each kind of notice, so that they are published in order.';

CREATE TABLE delivery.purged (
    subscription integer NOT NULL,
    newest_created_at timestamp with time zone NOT NULL
);
COMMENT ON TABLE delivery.purged IS 'When the newest delivery that retention has removed from a subscription was created. All later ones are still kept.';

CREATE TABLE delivery.queue (
    subscription integer NOT NULL,
    owner text,
    epoch bigint DEFAULT 0 NOT NULL,
    lease_until timestamp with time zone,
    circuit jsonb,
    lane text DEFAULT 'FAST'::text NOT NULL COLLATE pg_catalog."C",
    failing_since timestamp with time zone,
    last_success_at timestamp with time zone,
    purged_until timestamp with time zone,
    pull_expired_at timestamp with time zone,
    resumed_at timestamp with time zone,
    next_lease_at timestamp with time zone,
    last_turn_delivery bigint
)
WITH (fillfactor='50');
COMMENT ON TABLE delivery.queue IS 'The lease and health of each subscription. Every change to an existing delivery locks this row first.';
COMMENT ON COLUMN delivery.queue.purged_until IS 'When the newest event whose delivery record has been removed was stored.';
COMMENT ON COLUMN delivery.queue.pull_expired_at IS 'The end of the latest pull lease that expired. A lease that began before then may have ended in the same crash.';
COMMENT ON COLUMN delivery.queue.resumed_at IS 'When the subscription was last resumed after being paused or disabled.';
COMMENT ON COLUMN delivery.queue.next_lease_at IS 'When the max_per_second of a pull subscription allows the next lease.';
COMMENT ON COLUMN delivery.queue.last_turn_delivery IS 'The delivery whose group had the latest turn. The group itself is not kept here, so that an erasure has only the delivery to clear.';

CREATE TABLE delivery.queue_start (
    subscription integer NOT NULL,
    version bigint NOT NULL,
    due_from timestamp with time zone DEFAULT '-infinity'::timestamp with time zone NOT NULL,
    backlog_from timestamp with time zone DEFAULT '-infinity'::timestamp with time zone NOT NULL,
    position_from bigint DEFAULT '-9223372036854775807'::bigint NOT NULL,
    proposed_due_from timestamp with time zone NOT NULL,
    proposed_backlog_from timestamp with time zone NOT NULL,
    proposed_position_from bigint NOT NULL,
    CONSTRAINT queue_start_check CHECK (((due_from <= proposed_due_from) AND (backlog_from <= proposed_backlog_from) AND (position_from <= proposed_position_from)))
);
COMMENT ON TABLE delivery.queue_start IS 'Where reads of a busy queue start while an old snapshot keeps finished deliveries in the indexes. No unfinished delivery is before it. Deleting a row is always safe.';
COMMENT ON COLUMN delivery.queue_start.version IS 'Rises with each proposal.';
COMMENT ON COLUMN delivery.queue_start.due_from IS 'A lower bound of due_at.';
COMMENT ON COLUMN delivery.queue_start.backlog_from IS 'A lower bound of greatest(created_at, not_before).';
COMMENT ON COLUMN delivery.queue_start.position_from IS 'A lower bound of position, if the subscription is ordered.';
COMMENT ON COLUMN delivery.queue_start.proposed_due_from IS 'How far due_from may move once the transactions that could not see this proposal have ended.';
COMMENT ON COLUMN delivery.queue_start.proposed_backlog_from IS 'The proposal for backlog_from.';
COMMENT ON COLUMN delivery.queue_start.proposed_position_from IS 'The proposal for position_from.';

CREATE TABLE delivery.recovery (
    id bigint NOT NULL,
    subscription integer NOT NULL,
    mode text NOT NULL COLLATE pg_catalog."C",
    state text DEFAULT 'RUNNING'::text NOT NULL COLLATE pg_catalog."C",
    since timestamp with time zone NOT NULL,
    until timestamp with time zone,
    cursor jsonb,
    planned boolean DEFAULT false NOT NULL,
    retried bigint DEFAULT 0 NOT NULL,
    created bigint DEFAULT 0 NOT NULL,
    may_repeat bigint DEFAULT 0 NOT NULL,
    error text,
    started_by text NOT NULL,
    started_at timestamp with time zone DEFAULT now() NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL,
    ended_at timestamp with time zone,
    by_failure_time boolean DEFAULT false NOT NULL,
    replayed bigint DEFAULT 0 NOT NULL,
    filter text DEFAULT ''::text NOT NULL,
    cancelled bigint DEFAULT 0 NOT NULL,
    log_ends jsonb,
    pass_started_at timestamp with time zone,
    unstored bigint DEFAULT 0 NOT NULL,
    is_catch_up boolean DEFAULT false NOT NULL,
    selection jsonb,
    snapshot_at timestamp with time zone,
    follows_recovery boolean DEFAULT false NOT NULL,
    undoes bigint,
    CONSTRAINT recovery_mode_check CHECK ((mode = ANY (ARRAY['FAILED'::text, 'MISSING'::text, 'ALL'::text, 'CANCEL'::text, 'UNDO_CANCEL'::text]))),
    CONSTRAINT recovery_state_check CHECK ((state = ANY (ARRAY['RUNNING'::text, 'COMPLETED'::text, 'CANCELLED'::text])))
)
WITH (fillfactor='50');
COMMENT ON COLUMN delivery.recovery.cursor IS 'How far planning has read.';
COMMENT ON COLUMN delivery.recovery.planned IS 'All its items are written, so queueing can begin.';
COMMENT ON COLUMN delivery.recovery.by_failure_time IS 'since and until are times of failure, not event times.';
COMMENT ON COLUMN delivery.recovery.log_ends IS 'The end offsets of the event log when a cancellation was planned, or else when it started.';
COMMENT ON COLUMN delivery.recovery.pass_started_at IS 'When a cancellation last began to read the queue from its front.';
COMMENT ON COLUMN delivery.recovery.unstored IS 'How many records below log_ends were not stored at that time.';
COMMENT ON COLUMN delivery.recovery.is_catch_up IS 'It was created with its subscription, and queues the events from the start time on.';
COMMENT ON COLUMN delivery.recovery.selection IS 'Narrows it by error, consumer, version or time of finishing.';
COMMENT ON COLUMN delivery.recovery.snapshot_at IS 'When the plan was made to which it keeps. Null if it was started without one.';
COMMENT ON COLUMN delivery.recovery.follows_recovery IS 'Another recovery was running during this cancellation''s plan, so it also covers what was queued again between the plan and its start.';
COMMENT ON COLUMN delivery.recovery.undoes IS 'The id of the one cancellation that it undoes.';

ALTER TABLE delivery.recovery ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME delivery.recovery_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE delivery.recovery_item (
    recovery bigint NOT NULL,
    id bigint NOT NULL,
    stored_at timestamp with time zone NOT NULL,
    sequence bigint NOT NULL,
    occurred_at timestamp with time zone NOT NULL,
    data_size integer NOT NULL,
    may_repeat boolean NOT NULL,
    source text NOT NULL COLLATE pg_catalog."C",
    event_id text NOT NULL COLLATE pg_catalog."C"
)
WITH (autovacuum_vacuum_scale_factor='0.02');
COMMENT ON TABLE delivery.recovery_item IS 'What a recovery has still to queue. It is found by event time and queued in the order of the primary key.';
COMMENT ON COLUMN delivery.recovery_item.sequence IS 'The offset of the event in the event log, or the id of the failed delivery.';

ALTER TABLE delivery.recovery_item ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME delivery.recovery_item_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE delivery.removal (
    subscription integer NOT NULL
);
COMMENT ON TABLE delivery.removal IS 'The deleted subscriptions of deleted tenants. No tenant sees them, and workers remove them with all that they have.';

ALTER TABLE delivery.subscription ALTER COLUMN key ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME delivery.subscription_key_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE delivery.subscription_list (
    singleton boolean DEFAULT true NOT NULL,
    version uuid DEFAULT gen_random_uuid() NOT NULL,
    CONSTRAINT subscription_list_singleton_check CHECK (singleton)
);
COMMENT ON TABLE delivery.subscription_list IS 'Workers cache the filters under this version. It is random, so a restored database cannot repeat it.';

CREATE TABLE delivery.unsuccessful (
    occurred_at timestamp with time zone NOT NULL,
    finished_at timestamp with time zone NOT NULL,
    event_hash uuid NOT NULL,
    subscription integer NOT NULL,
    outcome delivery.outcome NOT NULL
);
COMMENT ON TABLE delivery.unsuccessful IS 'How the removed deliveries ended that did not succeed. A row stays as long as its event and its subscription.';

CREATE TABLE delivery.worker (
    name text NOT NULL COLLATE pg_catalog."C",
    alive_until timestamp with time zone NOT NULL,
    started_at timestamp with time zone DEFAULT now() NOT NULL,
    key_ids bytea[],
    clock_offset_ms double precision DEFAULT 0 NOT NULL
)
WITH (fillfactor='50');
COMMENT ON TABLE delivery.worker IS 'The workers that have the deliver role.';
COMMENT ON COLUMN delivery.worker.started_at IS 'When the worker first announced itself.';
COMMENT ON COLUMN delivery.worker.key_ids IS 'The ids of its WEIR_SECRET_KEYS. Encrypted secrets start with such an id.';
COMMENT ON COLUMN delivery.worker.clock_offset_ms IS 'How far its clock is ahead of the database''s, or if negative behind. 0 unless that is enough to matter.';

ALTER TABLE ONLY delivery.attempt_count
    ADD CONSTRAINT attempt_count_pkey PRIMARY KEY (subscription, "time", duration_bin);

ALTER TABLE ONLY delivery.attempt
    ADD CONSTRAINT attempt_pkey PRIMARY KEY (delivery, "time");

ALTER TABLE ONLY delivery.cancellation_step
    ADD CONSTRAINT cancellation_step_pkey PRIMARY KEY (recovery, started_at);

ALTER TABLE ONLY delivery.consumer
    ADD CONSTRAINT consumer_pkey PRIMARY KEY (subscription, name);

ALTER TABLE ONLY delivery.delivery
    ADD CONSTRAINT delivery_pkey PRIMARY KEY (id);

ALTER TABLE ONLY delivery.failure_summary
    ADD CONSTRAINT failure_summary_pkey PRIMARY KEY (subscription);

ALTER TABLE ONLY delivery.finish_count
    ADD CONSTRAINT finish_count_pkey PRIMARY KEY (subscription, "time");

ALTER TABLE ONLY delivery.held_event
    ADD CONSTRAINT held_event_pkey PRIMARY KEY (event_hash, occurred_at);

ALTER TABLE ONLY delivery.last_match
    ADD CONSTRAINT last_match_pkey PRIMARY KEY (subscription);

ALTER TABLE ONLY delivery.notice
    ADD CONSTRAINT notice_pkey PRIMARY KEY (kind, id);

ALTER TABLE ONLY delivery.publisher
    ADD CONSTRAINT publisher_pkey PRIMARY KEY (kind);

ALTER TABLE ONLY delivery.purged
    ADD CONSTRAINT purged_pkey PRIMARY KEY (subscription);

ALTER TABLE ONLY delivery.queue
    ADD CONSTRAINT queue_pkey PRIMARY KEY (subscription);

ALTER TABLE ONLY delivery.queue_start
    ADD CONSTRAINT queue_start_pkey PRIMARY KEY (subscription, version);

ALTER TABLE ONLY delivery.recovery_item
    ADD CONSTRAINT recovery_item_pkey PRIMARY KEY (recovery, stored_at, sequence, id);

ALTER TABLE ONLY delivery.recovery
    ADD CONSTRAINT recovery_pkey PRIMARY KEY (id);

ALTER TABLE ONLY delivery.removal
    ADD CONSTRAINT removal_pkey PRIMARY KEY (subscription);

ALTER TABLE ONLY delivery.subscription_list
    ADD CONSTRAINT subscription_list_pkey PRIMARY KEY (singleton);

ALTER TABLE ONLY delivery.subscription
    ADD CONSTRAINT subscription_pkey PRIMARY KEY (key);

ALTER TABLE ONLY delivery.unsuccessful
    ADD CONSTRAINT unsuccessful_pkey PRIMARY KEY (occurred_at, event_hash, subscription);

ALTER TABLE ONLY delivery.worker
    ADD CONSTRAINT worker_pkey PRIMARY KEY (name);
COMMENT ON INDEX delivery.attempt_count_pkey IS 'Finds the count to increment, and reads a subscription''s counts for a range of time.';

CREATE INDEX attempt_count_time_idx ON delivery.attempt_count USING btree ("time");
COMMENT ON INDEX delivery.attempt_count_time_idx IS 'Finds old counts to delete them.';
COMMENT ON INDEX delivery.attempt_pkey IS 'Lists the attempts of a delivery, and finds its latest attempt.';
COMMENT ON INDEX delivery.cancellation_step_pkey IS 'Finds the step in which a delivery was cancelled, for an undo.';
COMMENT ON INDEX delivery.consumer_pkey IS 'Finds a consumer''s row to record its pulls, and lists the consumers of a subscription.';

CREATE INDEX delivery_age_idx ON delivery.delivery USING btree (subscription, age_from) WHERE ((finished_at IS NULL) AND (age_from IS NOT NULL));
COMMENT ON INDEX delivery.delivery_age_idx IS 'Finds the deliveries that have passed their subscription''s maximum age.';

CREATE INDEX delivery_backlog_idx ON delivery.delivery USING btree (subscription, GREATEST(created_at, not_before), created_at, not_before) WHERE (num_nulls(finished_at) = 1);
COMMENT ON INDEX delivery.delivery_backlog_idx IS 'Counts a backlog and finds its oldest deliveries, without reading scheduled deliveries. Only those queries use this form of the predicate, so the planner cannot choose the index for others.';

CREATE INDEX delivery_due_idx ON delivery.delivery USING btree (subscription, due_at, "position") WHERE (due_at IS NOT NULL);
COMMENT ON INDEX delivery.delivery_due_idx IS 'Finds the deliveries of a subscription that are due next, and the subscriptions that have any.';

CREATE UNIQUE INDEX delivery_event_idx ON delivery.delivery USING btree (occurred_at, event_hash, subscription);
COMMENT ON INDEX delivery.delivery_event_idx IS 'Finds the deliveries of an event, for journeys, erasures and retention. Allows only one for each event and subscription.';

CREATE INDEX delivery_failed_idx ON delivery.delivery USING btree (subscription, finished_at) WHERE (state = 'FAILED'::text);
COMMENT ON INDEX delivery.delivery_failed_idx IS 'Counts a subscription''s failed deliveries, and finds the latest failure.';

CREATE INDEX delivery_group_idx ON delivery.delivery USING btree (subscription, ((((suspicion = 'ISOLATED'::text) IS TRUE))::integer), group_key, due_at, "position") WHERE ((group_key IS NOT NULL) AND (due_at IS NOT NULL) AND (leased_at IS NULL));
COMMENT ON INDEX delivery.delivery_group_idx IS 'Finds the next group that has waiting deliveries, so that groups take turns in a pull. Isolated deliveries are pulled separately, so they have their own part of the index.';

CREATE INDEX delivery_latest_idx ON delivery.delivery USING btree (subscription, coalesce_key, stored_at, id) WHERE ((coalesce_key IS NOT NULL) AND ((finished_at IS NULL) OR (attempt_count > 0)));
COMMENT ON INDEX delivery.delivery_latest_idx IS 'Finds the latest delivery of a subject that is unfinished or was attempted, for coalescing.';

CREATE INDEX delivery_leased_idx ON delivery.delivery USING btree (subscription, due_at) WHERE (leased_at IS NOT NULL);
COMMENT ON INDEX delivery.delivery_leased_idx IS 'Finds the leased deliveries of a subscription, in the order in which their leases expire.';

CREATE INDEX delivery_order_idx ON delivery.delivery USING btree (subscription, order_key, "position") WHERE ((finished_at IS NULL) AND (order_key IS NOT NULL));
COMMENT ON INDEX delivery.delivery_order_idx IS 'Finds the first unfinished delivery of an order key.';
COMMENT ON INDEX delivery.delivery_pkey IS 'Finds a delivery by id.';

CREATE INDEX delivery_state_idx ON delivery.delivery USING btree (subscription, state, created_at, id);
COMMENT ON INDEX delivery.delivery_state_idx IS 'Reads a subscription''s deliveries in one state by age, for listing, expiry and retention.';

CREATE INDEX delivery_type_idx ON delivery.delivery USING btree (event_type, subscription) WHERE ((finished_at IS NULL) AND (event_type IS NOT NULL));
COMMENT ON INDEX delivery.delivery_type_idx IS 'Finds tenants'' unfinished deliveries of an event type that is no longer public.';

CREATE INDEX failure_summary_pending_idx ON delivery.failure_summary USING btree (subscription) WHERE ((unreported > 0) OR (announced_at IS NOT NULL));
COMMENT ON INDEX delivery.failure_summary_pending_idx IS 'Finds the subscriptions whose failures or recovery may need to be announced.';
COMMENT ON INDEX delivery.failure_summary_pkey IS 'Finds the last error of a subscription.';
COMMENT ON INDEX delivery.finish_count_pkey IS 'Finds the count to increment, and sums a subscription''s recent counts.';
COMMENT ON INDEX delivery.held_event_pkey IS 'Finds an expired event for a delivery, or for a journey that knows only the source and id.';
COMMENT ON INDEX delivery.last_match_pkey IS 'Finds when an event last matched a subscription.';
COMMENT ON INDEX delivery.notice_pkey IS 'Reads the oldest notices of a kind, to publish them in order.';
COMMENT ON INDEX delivery.publisher_pkey IS 'Finds the lease for a kind of notice.';
COMMENT ON INDEX delivery.purged_pkey IS 'Finds how far retention has removed a subscription''s deliveries.';
COMMENT ON INDEX delivery.queue_pkey IS 'Finds a subscription''s queue to lock or read it.';
COMMENT ON INDEX delivery.queue_start_pkey IS 'Finds the latest start of a queue, without reading its earlier versions.';
COMMENT ON INDEX delivery.recovery_item_pkey IS 'Reads the next items of a recovery, in the order in which they are queued.';
COMMENT ON INDEX delivery.recovery_pkey IS 'Finds a recovery by id.';

CREATE UNIQUE INDEX recovery_running_idx ON delivery.recovery USING btree (subscription) WHERE (state = 'RUNNING'::text);
COMMENT ON INDEX delivery.recovery_running_idx IS 'Finds the running recoveries, and allows only one for each subscription.';

CREATE INDEX recovery_subscription_idx ON delivery.recovery USING btree (subscription, id);
COMMENT ON INDEX delivery.recovery_subscription_idx IS 'Lists the recoveries of a subscription, newest first.';
COMMENT ON INDEX delivery.removal_pkey IS 'Finds whether a subscription belongs to a deleted tenant.';

CREATE INDEX subscription_deleted_idx ON delivery.subscription USING btree (key) WHERE (deleted_at IS NOT NULL);
COMMENT ON INDEX delivery.subscription_deleted_idx IS 'Finds the deleted subscriptions, to end their deliveries and remove them.';

CREATE UNIQUE INDEX subscription_id_idx ON delivery.subscription USING btree (id) WHERE (deleted_at IS NULL);
COMMENT ON INDEX delivery.subscription_id_idx IS 'Finds a subscription by id, and allows only one with that id that is not deleted.';

CREATE INDEX subscription_key_id_idx ON delivery.subscription USING btree (substr(secrets, 1, 8)) WHERE ((secrets IS NOT NULL) AND (deleted_at IS NULL));
COMMENT ON INDEX delivery.subscription_key_id_idx IS 'Lists the encryption keys that are in use, and the subscriptions that use a key.';
COMMENT ON INDEX delivery.subscription_list_pkey IS 'Allows only one row.';

CREATE INDEX subscription_max_age_idx ON delivery.subscription USING btree (key) WHERE ((retry ? 'maxAgeMs'::text) AND (deleted_at IS NULL));
COMMENT ON INDEX delivery.subscription_max_age_idx IS 'Finds the subscriptions that have a maximum age.';
COMMENT ON INDEX delivery.subscription_pkey IS 'Finds a subscription by its key, by which the other tables refer to it.';

CREATE INDEX subscription_tenant_idx ON delivery.subscription USING btree (tenant, id) WHERE (deleted_at IS NULL);
COMMENT ON INDEX delivery.subscription_tenant_idx IS 'Loads and lists the subscriptions of one tenant, or of the operator.';
COMMENT ON INDEX delivery.unsuccessful_pkey IS 'Finds an event''s rows for its journey, and the rows of expired events to delete them.';

CREATE INDEX unsuccessful_subscription_idx ON delivery.unsuccessful USING btree (subscription);
COMMENT ON INDEX delivery.unsuccessful_subscription_idx IS 'Finds the rows of a deleted subscription to delete them.';
COMMENT ON INDEX delivery.worker_pkey IS 'Finds a worker''s row for its heartbeat.';

CREATE TRIGGER keep_start_before_inserted AFTER INSERT ON delivery.delivery REFERENCING NEW TABLE AS inserted FOR EACH STATEMENT EXECUTE FUNCTION delivery.keep_start_before_inserted();

CREATE TRIGGER keep_start_before_updated AFTER UPDATE OF due_at, not_before ON delivery.delivery FOR EACH ROW WHEN (((new.due_at < COALESCE(old.due_at, 'infinity'::timestamp with time zone)) OR (new.not_before < old.not_before))) EXECUTE FUNCTION delivery.keep_start_before_updated();

CREATE TRIGGER record_filter_change BEFORE UPDATE OF filter ON delivery.subscription FOR EACH ROW WHEN ((new.filter <> old.filter)) EXECUTE FUNCTION delivery.record_filter_change();

CREATE TRIGGER record_purged AFTER DELETE ON delivery.delivery REFERENCING OLD TABLE AS removed FOR EACH STATEMENT EXECUTE FUNCTION delivery.record_purged();

CREATE TRIGGER record_unsuccessful AFTER DELETE ON delivery.delivery REFERENCING OLD TABLE AS removed FOR EACH STATEMENT EXECUTE FUNCTION delivery.record_unsuccessful();

CREATE TRIGGER reject_unknown_plan BEFORE UPDATE OF updated_at ON delivery.recovery FOR EACH ROW WHEN ((((new.snapshot_at IS NOT NULL) OR (new.undoes IS NOT NULL)) AND (COALESCE((NULLIF(current_setting('weir.feature_level'::text, true), ''::text))::integer, 0) <= 34))) EXECUTE FUNCTION delivery.reject_unknown_plan();

CREATE TRIGGER require_special_ids BEFORE UPDATE OF owner ON delivery.publisher FOR EACH ROW WHEN ((new.owner IS NOT NULL)) EXECUTE FUNCTION delivery.require_version();

CREATE TRIGGER require_special_ids BEFORE INSERT ON delivery.worker FOR EACH ROW EXECUTE FUNCTION delivery.require_version();

CREATE TRIGGER require_version BEFORE UPDATE OF owner ON delivery.queue FOR EACH ROW WHEN ((new.owner IS NOT NULL)) EXECUTE FUNCTION delivery.require_version();

CREATE TRIGGER require_version BEFORE UPDATE OF updated_at ON delivery.recovery FOR EACH ROW EXECUTE FUNCTION delivery.require_version();

ALTER TABLE ONLY delivery.cancellation_step
    ADD CONSTRAINT cancellation_step_recovery_fkey FOREIGN KEY (recovery) REFERENCES delivery.recovery(id) ON DELETE CASCADE;

ALTER TABLE ONLY delivery.failure_summary
    ADD CONSTRAINT failure_summary_subscription_fkey FOREIGN KEY (subscription) REFERENCES delivery.subscription(key) ON DELETE CASCADE;

ALTER TABLE ONLY delivery.last_match
    ADD CONSTRAINT last_match_subscription_fkey FOREIGN KEY (subscription) REFERENCES delivery.subscription(key) ON DELETE CASCADE;

ALTER TABLE ONLY delivery.recovery_item
    ADD CONSTRAINT recovery_item_recovery_fkey FOREIGN KEY (recovery) REFERENCES delivery.recovery(id) ON DELETE CASCADE;

ALTER TABLE ONLY delivery.recovery
    ADD CONSTRAINT recovery_subscription_fkey FOREIGN KEY (subscription) REFERENCES delivery.subscription(key) ON DELETE CASCADE;

ALTER TABLE ONLY delivery.removal
    ADD CONSTRAINT removal_subscription_fkey FOREIGN KEY (subscription) REFERENCES delivery.subscription(key) ON DELETE CASCADE;
