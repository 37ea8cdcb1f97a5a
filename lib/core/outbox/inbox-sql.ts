import {
  BRIEF_LOCK_TIMEOUT,
  DURABLE_COMMIT,
  giveToOutboxOwner,
  INDEX_SCANS_ONLY,
  SAFE_SEARCH_PATH,
} from "./sql-parts.ts";

const RETENTION = "90 days";
/**
 * One new event in this many prunes the table. If each did, each would step over the index entries that wait for vacuum,
 * and serializable transactions would keep conflicting.
 */
const PRUNE_EVERY = 64;
const MAX_PRUNED_ROWS = 1_000;
/** Handlers hold the table for longer than other writers. The SDKs wait two seconds for a lock, so this causes them no error. */
const UPGRADE_LOCK_TIMEOUT = "1500ms";

/**
 * Creates `weir.mark_handled`, and its table unless that exists.
 *
 * Grants name the function without its parameters, so it can have only one signature. It therefore shares two settings of
 * the transaction with the SDKs:
 * - An inbox sets `weir.subscriptions` to its subscription's id and the ids that it replaces, separated by spaces.
 * - For other callers, the function sets `weir.marked_in` to the id of the transaction or savepoint that has inserted the row.
 */
export const INBOX_SQL: string = `
if to_regclass('weir.handled') is null then
  create table weir.handled (
    -- A hash of the next four columns, which can be null or too long for an index.
    key bytea primary key,
    consumer text not null,
    source text not null,
    id text not null,
    occurred_at timestamptz,
    handled_at timestamptz not null,
    -- Null unless an inbox has inserted the row.
    subscription text,
    replaces text[]
  ) with (autovacuum_vacuum_scale_factor = 0.02, vacuum_truncate = false);
  create index on weir.handled (handled_at);
  ${giveToOutboxOwner("weir.handled")}
end if;

-- Records in the caller's transaction that a consumer has handled an event, and returns whether this is the first time.
-- If another open transaction has recorded the same, it waits for that one's outcome.
create or replace function weir.mark_handled(consumer text, source text, id text, occurred_at timestamptz)
returns boolean language plpgsql security definer ${SAFE_SEARCH_PATH} ${INDEX_SCANS_ONLY} as $function$
declare
  -- The time is in binary, because its text depends on the session's settings.
  hash bytea := sha256(
    convert_to(array[consumer, source, id]::text, 'UTF8') || coalesce(timestamptz_send(occurred_at), ''));
  subscriptions text[] := string_to_array(nullif(current_setting('weir.subscriptions', true), ''), ' ');
  inserter xid;
  earlier record;
begin
  if (consumer <> '' and source <> '' and id <> '') is not true then
    raise exception 'weir.mark_handled needs the name of a consumer and the source and id of an event, but one is null or empty.'
      using errcode = 'invalid_parameter_value';
  end if;
  -- The consumer acknowledges the event after the commit, so a crash must not undo that commit.
  perform ${DURABLE_COMMIT};
  insert into weir.handled values (hash, consumer, source, id, occurred_at, now(), subscriptions[1], nullif(subscriptions[2:], '{}'))
    on conflict do nothing returning xmin into inserter;
  if not found then
    select * into earlier from weir.handled where key = hash;
    if earlier.subscription <> all (subscriptions) and subscriptions[1] <> all (coalesce(earlier.replaces, '{}')) then
      raise exception 'The subscription "%" has handled this event under the inbox name "%".', earlier.subscription, consumer
        using errcode = 'WR001';
    end if;
    if subscriptions is null and earlier.subscription is not null and earlier.handled_at = now() then
      raise exception 'The option inbox has already marked this event, so weir.mark_handled would take it for a duplicate. Remove the call of weir.mark_handled.'
        using errcode = 'invalid_parameter_value';
    end if;
    return false;
  end if;
  if subscriptions is null then
    -- A row has only the lower 32 bits of the id.
    perform set_config('weir.marked_in', (txid_current() + ((inserter::text::bigint - txid_current()) & 4294967295))::text, true);
  end if;
  if get_byte(hash, 0) % ${PRUNE_EVERY} = 0 then
    begin
      delete from weir.handled where key = any (array(
        select key from weir.handled where handled_at < now() - interval '${RETENTION}'
        order by handled_at limit ${MAX_PRUNED_ROWS} for update skip locked));
    exception when serialization_failure then
      -- Another transaction has pruned these rows since this one took its snapshot.
      null;
    end;
  end if;
  return true;
end
$function$;
`;

/** PL/pgSQL statements for `withBriefLocks`, which add the columns that an existing table lacks. */
export const UPGRADE_INBOX_SQL: string = `if not exists (select from pg_attribute where attrelid = 'weir.handled'::regclass and attname = 'subscription') then
          perform set_config('lock_timeout', '${UPGRADE_LOCK_TIMEOUT}', true);
          alter table weir.handled add column subscription text, add column replaces text[];
          perform set_config('lock_timeout', '${BRIEF_LOCK_TIMEOUT}', true);
        end if;`;
