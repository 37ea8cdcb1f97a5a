import { DURABLE_COMMIT, giveToOutboxOwner, INDEX_SCANS_ONLY, SAFE_SEARCH_PATH } from "./sql-parts.ts";

const RETENTION = "90 days";
/**
 * One new event in this many prunes the table. If each did, each would step over the index entries that wait for vacuum,
 * and serializable transactions would keep conflicting.
 */
const PRUNE_EVERY = 64;
const MAX_PRUNED_ROWS = 1_000;

/** Creates `weir.mark_handled`, and its table unless that exists. */
export const INBOX_SQL: string = `
if to_regclass('weir.handled') is null then
  create table weir.handled (
    -- A hash of the next four columns, which can be null or too long for an index.
    key bytea primary key,
    consumer text not null,
    source text not null,
    id text not null,
    occurred_at timestamptz,
    handled_at timestamptz not null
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
begin
  if (consumer <> '' and source <> '' and id <> '') is not true then
    raise exception 'weir.mark_handled needs the name of a consumer and the source and id of an event, but one is null or empty.'
      using errcode = 'invalid_parameter_value';
  end if;
  -- The consumer acknowledges the event after the commit, so a crash must not undo that commit.
  perform ${DURABLE_COMMIT};
  insert into weir.handled values (hash, consumer, source, id, occurred_at, now()) on conflict do nothing;
  if not found then
    return false;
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
