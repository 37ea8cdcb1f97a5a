import { type OffsetRange } from "#core/store/log.ts";

import { and, eq, getTableColumns, isNull, sql } from "../db/drizzle.ts";
import { orm, ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { lossPeriods, watermarks } from "../schema/tables/status.ts";

/** The offsets that one partition has lost in a period. `count` of the offsets in the range are lost. */
export interface LostOffsets extends OffsetRange {
  readonly partition: number;
  readonly count: bigint;
}

/** Events that were accepted in this period may have left the log before they were stored. Times are microseconds since 1970. */
export interface LossPeriod {
  /** Undefined if no earlier event is known to be safe. */
  readonly since: bigint | undefined;
  /** When Weir recorded the loss. Undefined if the log was replaced, and the group has not begun to read the new one. */
  readonly until: bigint | undefined;
  readonly acknowledgedAt: bigint | undefined;
  /** The topic was recreated or truncated, so more may be lost than `offsets`. */
  readonly isLogReplaced: boolean;
  /** The log is in PostgreSQL, and lost its newest records in a failover or a restore. */
  readonly isFailover: boolean;
  /** In partition order. */
  readonly offsets: readonly LostOffsets[];
}

type OffsetsJson = readonly (readonly [partition: number, from: string, to: string, count: string])[];

const FIELDS = {
  ...getTableColumns(lossPeriods),
  offsets: sql<OffsetsJson>`(
    select coalesce(jsonb_agg(jsonb_build_array(partition, from_offset::text, to_offset::text, count::text) order by partition), '[]')
    from consumer.lost_offsets as lost where (lost.topic, lost.since) = (loss_period.topic, loss_period.since))`,
};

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
    .select(FIELDS)
    .from(lossPeriods)
    .where(eq(lossPeriods.topic, topic))
    .orderBy(lossPeriods.until);
  const ended = rows.map(toLossPeriod);
  if (!isLogGone) return ended;
  const [watermark] = await ormRead(db, signal).select().from(watermarks).where(eq(watermarks.topic, topic));
  const since = watermark?.storedUntil;
  const extended = ended.find((each) => each.since === since && each.acknowledgedAt === undefined);
  const offsets = extended?.offsets ?? [];
  return [
    ...ended.filter((each) => each !== extended),
    { since, until: undefined, acknowledgedAt: undefined, isLogReplaced: true, isFailover: false, offsets },
  ];
}

/** Acknowledges the periods of a topic that have ended, and returns those that were not acknowledged before. */
export async function acknowledgeLossPeriods(db: Database, topic: string): Promise<readonly LossPeriod[]> {
  const rows = await orm(db.pool)
    .update(lossPeriods)
    .set({ acknowledgedAt: sql`now()` })
    .where(and(eq(lossPeriods.topic, topic), isNull(lossPeriods.acknowledgedAt)))
    .returning(FIELDS);
  return rows.map(toLossPeriod);
}

function toLossPeriod(row: typeof lossPeriods.$inferSelect & { readonly offsets: OffsetsJson }): LossPeriod {
  const { since, until, acknowledgedAt, isLogReplaced, isFailover, offsets } = row;
  return {
    since: since > 0n ? since : undefined,
    until,
    acknowledgedAt: acknowledgedAt ?? undefined,
    isLogReplaced,
    isFailover,
    offsets: offsets.map(([partition, from, to, count]) => ({
      partition,
      from: BigInt(from),
      to: BigInt(to),
      count: BigInt(count),
    })),
  };
}
