import { type ErasedItem, type ErasureCounts, MAX_STALE_MS } from "#core/erasures/erasure.ts";

import { and, desc, eq, getTableColumns, lt, type PgUpdateSetSource, type SQL, sql } from "../db/drizzle.ts";
import { announceJob } from "../db/jobs.ts";
import { createLeases, keepLease } from "../db/lease.ts";
import { orm, ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { transaction, type Tx } from "../db/tx.ts";
import { erasures } from "../schema/tables/erasures.ts";
import { addItems } from "./list.ts";

export type ErasureRow = typeof erasures.$inferSelect;

/** An erasure of which this worker may take one step. */
export interface ClaimedErasure extends ErasureRow {
  /** Every process has had time to notice its last progress. */
  readonly isNoticed: boolean;
  /** The time since its last progress, by the database's clock. */
  readonly idleMs: number;
}

/** What a step changes in its erasure. */
export type Changes = PgUpdateSetSource<typeof erasures> & { readonly counts?: ErasureCounts };

/** How long an erasure waits after its worker has died. Repeating a step is harmless. */
const LEASE_MS = 10_000;
/** Later erasures wait until these have ended. */
const MAX_OPEN = 100;

const IS_RUNNING = sql`${erasures.state} = 'RUNNING'`;
/** A cancelled erasure still erases what it has listed. */
const IS_OPEN = sql`(${IS_RUNNING} or ${erasures.erasedItem} < ${erasures.lastItem})`;
const IS_DRY_RUN = sql`coalesce((${erasures.scan} -> 'isDryRun')::boolean, false)`;
/** A dry run that has ended could be mistaken for an erasure. */
const IS_LISTED = sql`(${IS_RUNNING} or not ${IS_DRY_RUN})`;
const leases = createLeases(erasures);

/** SQL condition: the erasure may still add to the list. One that is only counting may yet be refused. */
export const IS_SEARCHING: string = `state = 'RUNNING' and phase <> 'ENDING' and (scan ->> 'isCounting') is distinct from 'true'`;

/** The changes that end an erasure. */
export function ended(state: "COMPLETED" | "CANCELLED"): Changes {
  return { state, filter: null, cursor: null, waitingFor: null, error: null, endedAt: sql`now()` };
}

/** The change that makes servers drop the events that they have cached. */
export const JUST_ERASED: Changes = { erasedAt: sql`clock_timestamp()` };

/** The value of `endOffsets` for a topic's partitions. */
export function toEndOffsets(
  ranges: ReadonlyMap<number, { readonly end: bigint }>,
): ErasureRow["endOffsets"] {
  return Object.fromEntries(Array.from(ranges, ([partition, { end }]) => [partition, String(end)]));
}

/** Starts an erasure, of these items if it has no filter. */
export function startErasure(
  db: Database,
  erasure: typeof erasures.$inferInsert,
  items: readonly ErasedItem[],
): Promise<ErasureRow> {
  return transaction(db, (tx) => insertErasure(tx, erasure, items));
}

/** Like {@link startErasure}, in a transaction. */
export async function insertErasure(
  tx: Tx,
  erasure: typeof erasures.$inferInsert,
  items: readonly ErasedItem[],
): Promise<ErasureRow> {
  const [row] = await orm(tx).insert(erasures).values(erasure).returning();
  if (items.length > 0) await addFound(tx, row!.id, items, 0);
  await announceJob(tx);
  return row!;
}

/**
 * Lists items for an erasure from outside its steps, and adds `events` to its count. Returns false, and does neither, if it has
 * stopped searching.
 */
export async function addFound(
  tx: Tx,
  id: bigint,
  items: readonly ErasedItem[],
  events: number,
): Promise<boolean> {
  // The lock comes first, so that an erasure's items are committed in the order of their ids.
  const text = `select from admin.erasure where id = $1 and ${IS_SEARCHING} for update`;
  if ((await tx.query({ text, values: [id] })).rowCount === 0) return false;
  const changes = {
    lastItem: await addItems(tx, id, items),
    counts: withMoreEvents(erasures.counts, events),
  };
  await orm(tx).update(erasures).set(changes).where(eq(erasures.id, id));
  return true;
}

/** These counts, with the row's current number of events plus `events`. */
function withMoreEvents(counts: unknown, events: number): SQL {
  return sql`${counts}::jsonb || jsonb_build_object('events', coalesce((${erasures.counts} -> 'events')::int8, 0) + ${events})`;
}

/**
 * Returns an erasure that has something left to erase, or the `required` one if it has not completed.
 *
 * @param lostEvents how many events the store has lost. An erasure that has erased all the others is then left out.
 */
export async function findUnfinished(
  tx: Tx,
  required: bigint | null,
  lostEvents = 0,
): Promise<ErasureRow | undefined> {
  // The count of dead letters is absent until the first pass has begun.
  const awaitsOnlyLost = sql`${lostEvents}::float8 > 0
    and ${erasures.phase} = 'STORING'
    and ${erasures.erasedItem} >= ${erasures.lastItem}
    and ${erasures.counts} ? 'unexaminedDeadLetters'
    and (${erasures.counts} ->> 'unstoredRecords')::float8 = ${lostEvents}`;
  const hasWork = sql`${IS_OPEN} and not ${IS_DRY_RUN} and (${awaitsOnlyLost}) is not true`;
  const [row] = await orm(tx)
    .select()
    .from(erasures)
    .where(sql`(${hasWork}) or (${erasures.id} = ${required} and ${erasures.state} <> 'COMPLETED')`)
    .orderBy(desc(erasures.id))
    .limit(1);
  return row;
}

/** Cancels an erasure, unless it has ended. A step that is under way lists nothing more. */
export async function cancelErasure(db: Database, id: bigint): Promise<void> {
  await orm(db.pool)
    .update(erasures)
    .set({ ...ended("CANCELLED"), owner: null, leaseUntil: null })
    .where(and(eq(erasures.id, id), IS_RUNNING));
}

/** Returns one erasure. */
export async function getErasure(
  db: Database,
  id: bigint,
  signal?: AbortSignal,
): Promise<ErasureRow | undefined> {
  const [row] = await ormRead(db, signal).select().from(erasures).where(eq(erasures.id, id));
  return row;
}

/** Lists erasures, newest first, starting below the id `before`. */
export function listErasures(
  db: Database,
  { before, limit }: { readonly before: bigint | undefined; readonly limit: number },
  signal?: AbortSignal,
): Promise<readonly ErasureRow[]> {
  const isOlder: SQL | undefined = before === undefined ? undefined : lt(erasures.id, before);
  return ormRead(db, signal)
    .select()
    .from(erasures)
    .where(and(IS_LISTED, isOlder))
    .orderBy(desc(erasures.id))
    .limit(limit);
}

/** The ids of the oldest erasures that have work left. */
export async function listOpen(db: Database): Promise<readonly bigint[]> {
  const { id } = erasures;
  const rows = await orm(db.pool).select({ id }).from(erasures).where(IS_OPEN).orderBy(id).limit(MAX_OPEN);
  return rows.map((row) => row.id);
}

/** Claims an erasure for one step. Returns undefined if it has no work left, or another worker is taking a step. */
export async function claimErasure(
  db: Database,
  id: bigint,
  owner: string,
): Promise<ClaimedErasure | undefined> {
  const idleMs = sql<number>`date_part('epoch', clock_timestamp() - ${erasures.updatedAt}) * 1000`;
  const [row] = await leases
    .claim(db.pool, { owner, leaseMs: LEASE_MS, limit: 1, where: and(eq(erasures.id, id), IS_OPEN) })
    .returning({ ...getTableColumns(erasures), idleMs });
  return row && { ...row, isNoticed: Math.abs(row.idleMs) > 2 * MAX_STALE_MS };
}

/** Keeps the claim for as long as a step takes, until the result is disposed of. */
export function keepClaim(db: Database, claimed: ClaimedErasure): Disposable {
  return keepLease(LEASE_MS, () => leases.renewWithoutWaiting(db.probes, claimed, LEASE_MS));
}

/** Notes what the step that is under way is waiting for. The end of the step removes the note. */
export async function noteWait(db: Database, claimed: ClaimedErasure, waitingFor: string): Promise<void> {
  await orm(db.pool).update(erasures).set({ waitingFor }).where(leases.fence(claimed));
}

/**
 * Commits a step's progress together with what `work` writes, and gives up the claim. Does neither if the erasure was
 * cancelled or claimed again meanwhile.
 */
export function saveProgress(
  db: Database,
  claimed: ClaimedErasure,
  work: (tx: Tx) => Promise<Changes>,
): Promise<void> {
  return transaction(db, async (tx) => {
    if (!(await leases.lock(tx, claimed))) return;
    const changes = { waitingFor: null, error: null, ...(await work(tx)), updatedAt: sql`clock_timestamp()` };
    await release(tx, claimed, changes);
  });
}

/** Gives up the claim after a step that made no progress, and notes why. */
export function saveDelay(db: Database, claimed: ClaimedErasure, why: Changes): Promise<void> {
  return release(db.pool, claimed, { waitingFor: null, error: null, ...why });
}

async function release(target: Pick<Tx, "query">, claimed: ClaimedErasure, changes: Changes): Promise<void> {
  // Storing may have counted events since the claim.
  const added = (changes.counts?.events ?? 0) - (claimed.counts.events ?? 0);
  const counts = changes.counts && { counts: withMoreEvents(JSON.stringify(changes.counts), added) };
  await orm(target)
    .update(erasures)
    .set({ ...changes, ...counts, owner: null, leaseUntil: null })
    .where(leases.fence(claimed));
}
