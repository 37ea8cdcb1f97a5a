import { SETTINGS_IN_VERSION_1, WATCHES_QUERY } from "#core/outbox/watches-sql.ts";
import { weirCommand } from "#runtime/installation.ts";

import { type Tx } from "../db/tx.ts";

/** A table whose changes are recorded, with the arguments of `weir.watch_table`. */
export interface WatchedTable {
  /** With its schema, quoted where SQL needs it. */
  readonly table: string;
  readonly source: string;
  readonly typePrefix: string;
  /** Empty for all columns. */
  readonly columns: string[];
  readonly exceptColumns: string[];
  /** Empty for none. */
  readonly keyColumn: string;
  readonly changesOnly: boolean;
  readonly maxBytes: number;
  /** What is wrong with the watch and how to repair it, or "". */
  readonly problem: string;
}

interface WatchRow extends Omit<WatchedTable, "problem"> {
  readonly missing: readonly string[];
  readonly isDisabled: boolean;
  readonly isOutdated: boolean;
}

/** The most watched tables that are listed for one outbox. */
const MAX_LISTED = 1_000;

const LIST = `
  select *, array(
      select quote_ident(name) from unnest(columns || "exceptColumns" || nullif("keyColumn", '')) name
      where name is not null
        and not exists (select from pg_attribute where attrelid = "tableId" and attname = name and not attisdropped)
    ) as missing
  from (
    select c.oid as "tableId", format('%s.%I', c.relnamespace::regnamespace, c.relname) as table,
      watch_settings[1] as source, watch_settings[2] as "typePrefix", watch_settings[5]::int4 as "maxBytes",
      case when watch_settings[6] <> '{}' then '{}' else watch_settings[4]::text[] end as columns,
      coalesce(watch_settings[6], '{}')::text[] as "exceptColumns", coalesce(watch_settings[7], '') as "keyColumn",
      watch_settings[8]::boolean is true as "changesOnly", trigger_state = 'D' as "isDisabled",
      cardinality(watch_settings) = ${SETTINGS_IN_VERSION_1} as "isOutdated"
    from (${WATCHES_QUERY}) watches join pg_class c on c.oid = watched_table
  ) tables
  order by tables.table collate "C" limit ${MAX_LISTED}`;

/** Lists the watched tables by name. Reads only the catalog, in any schema version. */
export async function listWatchedTables(client: Pick<Tx, "query">): Promise<WatchedTable[]> {
  const { rows } = await client.query<WatchRow>({ text: LIST });
  return rows.map((row) => {
    const { table, source, typePrefix, columns, exceptColumns, keyColumn, changesOnly, maxBytes } = row;
    const problem = problemOf(row);
    return { table, source, typePrefix, columns, exceptColumns, keyColumn, changesOnly, maxBytes, problem };
  });
}

function problemOf({ missing, isDisabled, isOutdated }: WatchRow): string {
  if (isDisabled) return "Its trigger is disabled, so its changes are not recorded.";
  if (missing.length > 0)
    return `It no longer has a column that its watch names: ${missing.join(", ")}. Call weir.watch_table again.`;
  if (isOutdated)
    return `Its trigger is from an older Weir. Run \`${weirCommand("outbox install")}\`, and if this remains, call weir.watch_table again.`;
  return "";
}
