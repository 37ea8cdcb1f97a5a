import { ONE_AT_A_TIME, SAFE_SEARCH_PATH, withBriefLocks } from "./sql-parts.ts";

// A setting is a function that returns a constant. Replacing it blocks nobody, reading it costs nothing, and a
// schema-only dump keeps it.
function store(setting: string, value: string): string {
  return `execute format(
    'create or replace function weir.${setting}() returns boolean language sql stable as ''select %s''', ${value}::text);`;
}

/** Creates `weir.set_notify` and `weir.set_strict`, and gives each setting its default unless it has a value. */
export const SETTINGS_SQL: string = `
if to_regproc('weir.notifies') is null then
  ${store("notifies", "true")}
  ${store("is_strict", "false")}
end if;

-- Turns NOTIFY on or off. Without it, commits do not queue for PostgreSQL's notification lock, and relays only poll.
create or replace function weir.set_notify(enabled boolean) returns void language plpgsql strict ${SAFE_SEARCH_PATH}
as $function$
begin
  ${ONE_AT_A_TIME}
  ${store("notifies", "enabled")}
  -- Schema version 1 keeps the setting in the trigger's state.
  if enabled and exists (
    select from pg_trigger where tgrelid = 'weir.outbox'::regclass and tgname = 'notify_relays' and tgenabled = 'D'
  ) then
    ${withBriefLocks("alter table weir.outbox enable trigger notify_relays;")}
  end if;
end
$function$;

-- Chooses whether a watched table's event that can never be published is an error or a warning.
create or replace function weir.set_strict(enabled boolean) returns void language plpgsql strict ${SAFE_SEARCH_PATH}
as $function$
begin
  ${ONE_AT_A_TIME}
  ${store("is_strict", "enabled")}
end
$function$;
`;
