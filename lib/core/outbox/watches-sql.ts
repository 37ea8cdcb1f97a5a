import { literal } from "./sql-parts.ts";

// A watch is stored only in its triggers, so that it survives a schema-only dump. Their arguments are its settings.

/** The SQL for each setting, in the text array `settings`. */
export const SETTING = {
  source: "settings[1]",
  typePrefix: "settings[2]",
  primaryKey: "settings[3]",
  /** Empty for all columns. */
  watchedColumns: "settings[4]",
  /** The maximum size of a payload. */
  maxBytes: "settings[5]",
  exceptedColumns: "settings[6]",
  /** The column with the partition key. Empty for none. */
  keyColumn: "settings[7]",
  /** Whether updates have only the changed columns. */
  changesOnly: "settings[8]",
  /** Set only if there are excepted columns. excepted-sql.ts describes it. */
  exceptedNumbers: "settings[9]",
} as const;

/** How many settings a trigger of schema version 1 has. Such a watch has no trigger that converts rows. */
export const SETTINGS_IN_VERSION_1 = 5;

/** The SQL for the argument of the permit that goes with a partitioned table's settings. */
export function permitOf(settings: string): string {
  return `encode(sha256(convert_to(${settings}::text, 'UTF8')), 'hex')`;
}

/**
 * The SQL for whether a table has the permit for these settings. A permit is a trigger that never fires and is not
 * copied to partitions. Only a role that may watch tables can create it.
 */
export function hasPermit(table: string, settings: string): string {
  return `exists (
    select from pg_trigger permit
    where permit.tgrelid = ${table} and permit.tgname = 'weir_permit' and permit.tgfoid = 'weir.record_change'::regproc
      and encode(permit.tgargs, 'escape') like ${permitOf(settings)} || '%')`;
}

/** A query for every watch: `watched_table`, `watch_settings`, `trigger_name` and `trigger_state`. Needs no grants. */
export const WATCHES_QUERY: string = `
  select t.tgrelid::regclass as watched_table, watch_settings, t.tgname as trigger_name, t.tgenabled as trigger_state
  from pg_trigger t, lateral (
    select array_agg(convert_from(decode(hex[1], 'hex'), getdatabaseencoding()) order by place) as watch_settings
    from regexp_matches(encode(t.tgargs, 'hex'), ${literal("((?:[^0].|0[^0])*)00")}, 'g') with ordinality m (hex, place)
  ) arguments
  where t.tgparentid = 0 and t.tgnargs >= ${SETTINGS_IN_VERSION_1}
    and t.tgfoid in ('weir.record_change'::regproc, to_regproc('weir.record_partition_change'))
    and (t.tgfoid = 'weir.record_change'::regproc or ${hasPermit("t.tgrelid", "watch_settings")})`;
