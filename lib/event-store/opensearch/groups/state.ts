import { type Database } from "#postgres/db/pool.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";
import { pauseStoring } from "#postgres/retention/storing.ts";
import { raiseMinimumVersion } from "#postgres/schema/minimum-version.ts";

import { tryLockGroups } from "../../row-groups/lock.ts";
import { ALL_DAYS, spanOf } from "../index-ranges.ts";
import { deleteGroups } from "./delete.ts";
import { IS_DUE, markStale } from "./stale-times.ts";

/** If a lock or OpenSearch keeps a transaction waiting this long while it pauses storing, PostgreSQL ends it. */
const MAX_PAUSE_MS = 5_000;

/** Returns the version of the groups, or undefined if the installation keeps none yet. */
export async function readVersion(db: Pick<Tx, "query">): Promise<string | undefined> {
  const statement = { name: "opensearch.grouping", text: "select version from events.opensearch_grouping" };
  return (await db.query<{ version: string }>(statement)).rows[0]?.version;
}

/** Waits for the batches that are being committed. No later commit inserts a group from documents that it has already read. */
export async function changeVersion(tx: Tx): Promise<void> {
  await pauseBriefly(tx);
  await tx.query({ text: "update events.opensearch_grouping set version = default" });
}

/** Begins to keep row groups, unless Weir 0.14 is running or another process holds their lock. Returns whether they are kept. */
export async function startGrouping(db: Database): Promise<boolean> {
  if ((await readVersion(db.pool)) !== undefined) return true;
  if (!(await raiseMinimumVersion(db))) return false;
  return transaction(db, async (tx) => {
    if (!(await tryLockGroups(tx))) return false;
    if ((await readVersion(tx)) !== undefined) return true;
    // After a restore, they can have values that were erased since the backup.
    await deleteGroups(tx, "opensearch_index is not null");
    await tx.query({ text: "delete from events.opensearch_stale_time" });
    // A batch that is being committed has no groups, so it must end before the first rebuild begins.
    await pauseBriefly(tx);
    await markStale(tx, [spanOf(ALL_DAYS)]);
    await tx.query({ text: "insert into events.opensearch_grouping default values" });
    return true;
  });
}

/** Stops using the row groups of OpenSearch's events, if there are any. A worker deletes them, and builds them again. */
export async function discardGroups(tx: Tx): Promise<void> {
  await tx.query({ text: "delete from events.opensearch_grouping" });
}

async function pauseBriefly(tx: Tx): Promise<void> {
  await tx.query({
    text: `set local lock_timeout = ${MAX_PAUSE_MS}; set local idle_in_transaction_session_timeout = ${MAX_PAUSE_MS}`,
  });
  await pauseStoring(tx);
}

/** How far the workers have come with building row groups. */
export interface GroupProgress {
  /** False while they wait for the processes of Weir 0.14 to stop, or if none has the maintain role. */
  readonly hasStarted: boolean;
  /** About how many events are stored, and how many of them are in groups. */
  readonly events: number;
  readonly groupedEvents: number;
  /** The end of the latest time that is still to be rebuilt, in milliseconds since 1970. Undefined if there is none. */
  readonly staleBefore: number | undefined;
}

const PROGRESS = `
with listed as (select id, name, count_adjustment from events.opensearch_index where removed_index is null)
select exists (select from events.opensearch_grouping) as "hasStarted",
  (select coalesce(sum(count_adjustment), 0) from listed)::float8
    + (select coalesce(sum(events), 0) from events.opensearch_offsets where index_name in (select name from listed))::float8 as events,
  (select coalesce(sum(events), 0) from events.row_group
    where opensearch_index is not null and replaced_at is null and opensearch_index in (select id from listed))::float8 as "groupedEvents",
  (select max(upper(times)) from events.opensearch_stale_time where ${IS_DUE})::float8 as "staleBefore"`;

/** See {@link GroupProgress}. It does not ask the cluster. */
export async function readGroupProgress(db: Pick<Tx, "query">): Promise<GroupProgress> {
  type Row = Omit<GroupProgress, "staleBefore"> & { readonly staleBefore: number | null };
  const row = (await db.query<Row>({ text: PROGRESS })).rows[0]!;
  return { ...row, staleBefore: row.staleBefore ?? undefined };
}
