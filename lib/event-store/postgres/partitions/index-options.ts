import { type Tx } from "#postgres/db/tx.ts";

import { leavesOf } from "./catalog.ts";

// A new table copies the options of its indexes from events.event, where PostgreSQL cannot change them. So these are set
// on each table that has rows:
//
// - A writer merges the term index's pending list itself beyond this many kB, unless a merge is running. The index role
//   keeps the list shorter. Without that role, the limit bounds what searches read, and a writer's merge is short enough to finish.
// - PostgreSQL queues only 256 requests to summarize a block range, and logs each further one with its statement. Storing
//   can fill that queue, so the maintain role summarizes instead (../maintenance/indexes.ts).
const OPTIONS = "(values ('gin', 'gin_pending_list_limit=65536'), ('brin', 'autosummarize=off'))";

// The last condition names the options of events.event. Newer tables come first, because they get the new events.
const LIST_CHANGES = `
select format('alter index events.%I set (%s)', relname, option) as statement
from ${leavesOf("$1::regclass")}
  join pg_index on indrelid = leaf.oid
  join pg_class on pg_class.oid = indexrelid
  join pg_am on pg_am.oid = relam
  join ${OPTIONS} as wanted (method, option) on method = amname
where reloptions && array['gin_pending_list_limit=2097151', 'autosummarize=on']
order by leaf.oid desc`;

/**
 * Lists the statements that give the indexes at or below a table in the schema `events` their options. Each
 * locks its index exclusively. Options that an operator has changed are kept.
 */
export async function listIndexOptionChanges(
  db: Pick<Tx, "query">,
  table: string,
): Promise<readonly string[]> {
  const { rows } = await db.query<{ statement: string }>({ text: LIST_CHANGES, values: [`events.${table}`] });
  return rows.map(({ statement }) => statement);
}
