import { desc, eq, isNull, sql } from "../db/drizzle.ts";
import { orm, type Queryable } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { type Tx } from "../db/tx.ts";
import { restores } from "../schema/tables/restores.ts";

// A restored database lacks the revocations that were made after its backup. Until the operator has repeated them, the hold
// stops whatever hands events out or deletes them. See docs/operating/restore.md.

/** The hold after a restore. Times are in microseconds since 1970. */
export type Hold = typeof restores.$inferSelect;

/** SQL: whether the database is on hold. */
export const IS_HELD = "exists (select from admin.restore where released_at is null)";

/** SQL: whether the database is on hold, and this time is before the hold began. What is that old came from the backup. */
export function predatesHold(time: string): string {
  return `exists (select from admin.restore where released_at is null and held_at > ${time})`;
}

/**
 * SQL: since when events may have been stored during the hold in the row `restore`, or null. A worker that was running before
 * the hold has noted no time.
 */
const STORING_SINCE =
  "coalesce(storing_since, (select held_at from consumer.checkpoint where updated_at > held_at limit 1))";

/** SQL: the statement that notes that storing begins, if the database is on hold. */
export const NOTE_STORING: string = `update admin.restore set storing_since = coalesce(${STORING_SINCE}, now())
  where released_at is null and storing_since is null`;

/** Lowers the current hold's `lastStoredAt` to the accept time of an event that the backup had not stored, in milliseconds. */
export async function noteUnstoredEvent(
  pool: Pick<Database["pool"], "query">,
  acceptTime: number,
): Promise<void> {
  const text =
    "update admin.restore set last_stored_at = $1 where released_at is null and last_stored_at > $1";
  await pool.query({ text, values: [new Date(acceptTime)] });
}

/** Returns the current hold, if there is one. */
export async function findHold(target: Queryable): Promise<Hold | undefined> {
  const [hold] = await selectHold(target);
  return hold;
}

/** Returns when the current hold began. Unlike {@link findHold}, it also works on a database that has not been migrated yet. */
export async function findStartOfHold(target: Queryable): Promise<bigint | undefined> {
  const [hold] = await orm(target)
    .select({ heldAt: restores.heldAt })
    .from(restores)
    .where(isNull(restores.releasedAt));
  return hold?.heldAt;
}

/** Like {@link findHold}, and keeps others from changing the hold until the transaction ends. */
export async function lockHold(tx: Tx): Promise<Hold | undefined> {
  const [hold] = await selectHold(tx).for("update");
  return hold;
}

/** Returns the hold that was placed last, whether or not it has ended. */
export async function findLatestHold(target: Queryable): Promise<Hold | undefined> {
  const [hold] = await orm(target).select().from(restores).orderBy(desc(restores.id)).limit(1);
  return hold;
}

function selectHold(target: Queryable) {
  return orm(target).select().from(restores).where(isNull(restores.releasedAt));
}

/** Puts the database on hold, unless it is, and returns the locked hold. */
export async function placeHold(tx: Tx): Promise<Hold> {
  const lastStoredAt = sql`(select max(updated_at) from consumer.checkpoint)`;
  await orm(tx).insert(restores).values({ lastStoredAt }).onConflictDoNothing();
  // It is missing only if it was released between the two statements.
  return (await lockHold(tx)) ?? placeHold(tx);
}

/** Notes that the list of erased events was given, and which erasure applies it. Returns the changed hold. */
export async function noteErasedList(tx: Tx, { id }: Hold, erasure: bigint | null): Promise<Hold> {
  const [hold] = await orm(tx)
    .update(restores)
    .set({ hasErasedList: true, erasure })
    .where(eq(restores.id, id))
    .returning();
  return hold!;
}

/** If the event log is in this database, expires the tail cursors that were issued so far, and returns true. */
export async function markLogRestored(tx: Tx): Promise<boolean> {
  const { rowCount } = await tx.query({
    text: "update event_log.topic set restored_at = clock_timestamp() from admin.event_log where kind = 'postgres'",
  });
  return rowCount !== 0;
}

/** Stops the workers that were sending before the hold, by ending their leases. Call it once the hold has committed. */
export async function fenceSenders(db: Database): Promise<void> {
  await db.pool.query(
    "update delivery.queue set owner = null, epoch = epoch + 1, lease_until = null where owner is not null",
  );
}

// An endpoint is disabled once it has been unavailable for long, and nobody has tried it during the hold.
const RELEASE = `
with released as (
  update admin.restore set released_at = now(), storing_since = ${STORING_SINCE} where id = $1
  returning round(extract(epoch from released_at - held_at) * 1000) as held_ms
)
update delivery.queue
set circuit = jsonb_set(circuit, '{unavailableSince}', to_jsonb((circuit ->> 'unavailableSince')::numeric + held_ms))
from released where circuit ->> 'unavailableSince' is not null`;

/** Ends a locked hold. From then on, its `storingSince` is null only if nothing was stored during it. */
export async function releaseHold(tx: Tx, { id }: Hold): Promise<void> {
  await tx.query({ text: RELEASE, values: [id] });
}

/** Lengthens a period that ends now by the holds in it, so that time on hold does not count. In milliseconds. */
export async function extendByHolds(db: Database, periodMs: number): Promise<number> {
  const end = sql`coalesce(${restores.releasedAt}, now())`;
  const holds = await orm(db.pool)
    .select({
      endedMsAgo: sql<number>`date_part('epoch', now() - ${end}) * 1000`,
      lengthMs: sql<number>`date_part('epoch', ${end} - ${restores.heldAt}) * 1000`,
    })
    .from(restores)
    .orderBy(desc(restores.id));
  return holds.reduce(
    (ms, { endedMsAgo, lengthMs }) => (endedMsAgo < ms ? ms + Math.ceil(lengthMs) : ms),
    periodMs,
  );
}
