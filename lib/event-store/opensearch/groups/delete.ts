import { type Database } from "#postgres/db/pool.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";

import { tryLockGroups } from "../../row-groups/lock.ts";

/** Deleting the groups of a large day in one statement could exceed its time limit. */
const GROUPS_PER_STATEMENT = 256;
/** A query that has listed a small group can load it for this long after it was joined. */
const REPLACED_KEPT = "interval '2 minutes'";

/** Deletes the groups that meet a SQL condition. `tx` must hold the lock of the groups. */
export async function deleteGroups(tx: Tx, condition: string, values: unknown[] = []): Promise<void> {
  while (await deleteSome(tx, condition, values)) continue;
}

/** Returns whether there may be more. */
async function deleteSome(tx: Tx, condition: string, values: unknown[] = []): Promise<boolean> {
  const text = `delete from events.row_group
    where id = any(array(select id from events.row_group where ${condition} limit ${GROUPS_PER_STATEMENT}))`;
  return (await tx.query({ text, values })).rowCount === GROUPS_PER_STATEMENT;
}

// The recursion finds each index that has groups with one lookup, however many groups it has.
const UNUSED_INDICES = `
with recursive used (id) as (
  select min(opensearch_index) from events.row_group where opensearch_index is not null and replaced_at is null
  union all
  select (select min(opensearch_index) from events.row_group where opensearch_index > used.id and replaced_at is null)
  from used where id is not null
)
select id from used where id is not null and id not in (select id from events.opensearch_index where removed_index is null)`;

/**
 * Deletes some of the groups that no query needs: those that were joined a while ago, and those of the indices that retention
 * has removed. Returns whether there may be more.
 */
export function deleteUnusedGroups(db: Database): Promise<boolean> {
  return transaction(db, async (tx) => {
    if (!(await tryLockGroups(tx))) return false;
    if (await deleteSome(tx, `replaced_at < now() - ${REPLACED_KEPT}`)) return true;
    const [unused] = (await tx.query<{ id: number }>({ text: UNUSED_INDICES })).rows;
    if (unused !== undefined)
      await deleteSome(tx, "opensearch_index = $1 and replaced_at is null", [unused.id]);
    return unused !== undefined;
  });
}
