import { INFINITE_MICROS } from "../db/encoding/columns.ts";
import { and, eq, isNull, sql } from "../db/drizzle.ts";
import { orm, ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { lossPeriods, watermarks } from "../schema/tables/status.ts";

/** Events that were accepted in this period may have been lost with their topic. Times are microseconds since 1970. */
export interface LossPeriod {
  /** Undefined if no earlier event is known to be safe. */
  readonly since: bigint | undefined;
  /** When the group began to read the new log. Undefined if it has not yet. */
  readonly until: bigint | undefined;
  readonly acknowledgedAt: bigint | undefined;
}

/** Records that everything that a topic accepted before a time, in microseconds since 1970, has been processed. */
export async function raiseWatermark(db: Database, topic: string, storedUntil: bigint): Promise<void> {
  await orm(db.pool)
    .insert(watermarks)
    .values({ topic, storedUntil })
    .onConflictDoUpdate({
      target: watermarks.topic,
      set: { storedUntil: sql`greatest(${watermarks.storedUntil}, excluded.stored_until)` },
    });
}

/**
 * Lists a topic's periods, oldest first.
 *
 * @param isLogGone the log that the group has read no longer exists, so the last period has not ended.
 */
export async function listLossPeriods(
  db: Database,
  { topic, isLogGone }: { readonly topic: string; readonly isLogGone: boolean },
  signal: AbortSignal,
): Promise<readonly LossPeriod[]> {
  const rows = await ormRead(db, signal)
    .select()
    .from(lossPeriods)
    .where(eq(lossPeriods.topic, topic))
    .orderBy(lossPeriods.since);
  const ended = rows.map(toLossPeriod);
  if (!isLogGone) return ended;
  const [watermark] = await ormRead(db, signal).select().from(watermarks).where(eq(watermarks.topic, topic));
  const since = watermark?.storedUntil;
  return [
    ...ended.filter((each) => each.since !== since),
    { since, until: undefined, acknowledgedAt: undefined },
  ];
}

/** Acknowledges the periods of a topic that have ended, and returns those that were not acknowledged before. */
export async function acknowledgeLossPeriods(db: Database, topic: string): Promise<readonly LossPeriod[]> {
  const rows = await orm(db.pool)
    .update(lossPeriods)
    .set({ acknowledgedAt: sql`now()` })
    .where(and(eq(lossPeriods.topic, topic), isNull(lossPeriods.acknowledgedAt)))
    .returning();
  return rows.map(toLossPeriod);
}

function toLossPeriod({ since, until, acknowledgedAt }: typeof lossPeriods.$inferSelect): LossPeriod {
  return {
    since: since === -INFINITE_MICROS ? undefined : since,
    until,
    acknowledgedAt: acknowledgedAt ?? undefined,
  };
}
