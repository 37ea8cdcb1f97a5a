import { eq, sql } from "drizzle-orm";

import { adoptClearedCheckpoints, isDifferentLog, REJECTED_LOG } from "../persist/claims.ts";
import { type Database } from "../db/pool.ts";
import { type Orm, orm, ormRead } from "../db/orm.ts";
import { checkpoints } from "../schema/tables/consumers.ts";
import { skipUnaccounted } from "./skips.ts";
import { type Tx } from "../db/tx.ts";

/** How far a group has come in a partition. */
export interface Checkpoint {
  readonly topic: string;
  readonly partition: number;
  /** The offset to read next; undefined where there is none: nothing was stored yet, or the checkpoint was cleared. */
  readonly nextOffset: bigint | undefined;
  /** The highest there was on this log; below it all is accounted for. */
  readonly highWater: bigint | undefined;
  /** How often the group was restarted, from 1 on. */
  readonly generation: bigint;
  /** As of a claim. */
  readonly logId: string | undefined;
  /** The worker that took it over last. */
  readonly owner: string;
}

/** The checkpoints of a group, by topic and partition. */
export async function listCheckpoints(db: Database, group: string): Promise<readonly Checkpoint[]> {
  const rows = await selectCheckpoints(ormRead(db), group);
  return rows.map(toCheckpoint);
}

/** The groups that have checkpoints, by name. */
export async function listGroups(db: Database): Promise<readonly string[]> {
  const { group } = checkpoints;
  const rows = await ormRead(db).selectDistinct({ group }).from(checkpoints).orderBy(group);
  return rows.map((row) => row.group);
}

/** What the brokers say of a partition's log; topicId is undefined where they give none. */
interface LogOffsets {
  readonly start: bigint;
  readonly end: bigint;
  readonly topicId: string | undefined;
}

/** The offset that a group reads next in a partition; undefined where its checkpoint is not of this log. */
export function resumeOffset(
  checkpoint: Pick<Checkpoint, "nextOffset" | "logId"> | undefined,
  { start, end, topicId }: LogOffsets,
  committed: bigint | undefined,
): bigint | undefined {
  if (isDifferentLog(checkpoint?.logId, topicId)) return undefined;
  const next = checkpoint?.nextOffset ?? committed ?? start;
  if (next > end) return undefined;
  return next < start ? start : next;
}

/**
 * Fences whoever holds a partition of a group, and answers how far it has come: that is final until somebody takes the partition
 * over. Waits for a batch that is being committed.
 */
export async function fenceCheckpoints(tx: Tx, group: string): Promise<readonly Checkpoint[]> {
  const rows = await orm(tx)
    .update(checkpoints)
    .set({ epoch: sql`${checkpoints.epoch} + 1`, updatedAt: sql`now()` })
    .where(eq(checkpoints.group, group))
    .returning();
  return rows.map(toCheckpoint);
}

/** Where a partition goes on, and the log that this was chosen on. */
export interface CheckpointMove {
  readonly topic: string;
  readonly partition: number;
  readonly to: bigint;
  /** The first offset on the log. */
  readonly logStart: bigint;
  /** As the brokers give it; undefined where they give none. */
  readonly topicId: string | undefined;
}

// For the whole group, so that whoever held a partition is fenced, also one that stays where it is.
const UPSERT = `
insert into consumer.checkpoint as held
  (group_id, topic, partition, next_offset, high_water, log_id, log_since, generation, epoch, owner)
select $1, topic, partition, next_offset, high_water, log_id, case when is_new then clock_timestamp() else '-infinity' end, $2, 1, ''
from unnest($3::text[], $4::int4[], $5::int8[], $6::int8[], $7::text[], $8::bool[])
  as place (topic, partition, next_offset, high_water, log_id, is_new)
on conflict (group_id, topic, partition) do update
set next_offset = excluded.next_offset, high_water = excluded.high_water, log_id = excluded.log_id, generation = excluded.generation,
  epoch = held.epoch + 1, log_since = greatest(held.log_since, excluded.log_since), updated_at = now()
returning topic, partition, log_since::text`;

/** A checkpoint as it is to be written. */
interface CheckpointWrite extends Pick<
  Checkpoint,
  "topic" | "partition" | "nextOffset" | "highWater" | "logId"
> {
  /** The log is another one than before. */
  readonly isNewLog: boolean;
}

/**
 * Moves checkpoints of a group that nobody consumes, in the transaction of its restart, and answers the new generation. Whoever
 * held a partition is fenced. What is passed over becomes skips (RESTART), but for what is accounted for already; what is read
 * again keeps its accounts until it is. The log is taken as it is now: also where the group had failed on it, since it is
 * another one than was read before.
 *
 * @throws OtherGroupError where another group has a checkpoint of one of the partitions.
 */
export async function moveCheckpoints(
  tx: Tx,
  { group, moves }: { readonly group: string; readonly moves: readonly CheckpointMove[] },
): Promise<bigint> {
  await adoptClearedCheckpoints(tx, group, moves);
  const existing = await lockCheckpoints(tx, group);
  const moved = new Map(moves.map((move) => [keyOf(move), move]));
  const writes = existing
    .filter((each) => !moved.has(keyOf(each)))
    .map((each): CheckpointWrite => ({ ...each, isNewLog: false }));
  const gaps: (CheckpointMove & { readonly from: bigint })[] = [];
  for (const move of moves) {
    const { topic, partition, to, logStart, topicId } = move;
    const before = existing.find((each) => keyOf(each) === keyOf(move));
    const known = before?.logId;
    const isNewLog = isDifferentLog(known, topicId);
    const highWater = isNewLog ? undefined : before?.highWater;
    const logId = topicId ?? (known === REJECTED_LOG ? undefined : known);
    writes.push({ topic, partition, nextOffset: to, highWater: maxOffset(highWater, to), logId, isNewLog });
    gaps.push({ ...move, from: highWater ?? logStart });
  }
  const generation =
    existing.reduce((last, each) => (each.generation > last ? each.generation : last), 1n) + 1n;
  const written = await upsertCheckpoints(tx, group, generation, writes);
  for (const { topic, partition, from, to, logStart } of gaps) {
    const logSince = written.get(keyOf({ topic, partition }))!;
    const range = { group, topic, partition, logSince };
    if (from < logStart) await skipUnaccounted(tx, { ...range, from, to: logStart }, "LOST");
    if (from < to) await skipUnaccounted(tx, { ...range, from: maxOffset(from, logStart), to }, "RESTART");
  }
  return generation;
}

/**
 * Forgets how far a group has come, in the transaction that sees to it that nobody consumes, and answers what is forgotten.
 * The rows stay without offsets, so that whoever held a partition is fenced; the group goes on at Kafka's committed offsets, or
 * another takes the topic over.
 */
export async function clearCheckpoints(tx: Tx, group: string): Promise<readonly Checkpoint[]> {
  const existing = (await lockCheckpoints(tx, group)).filter(({ nextOffset }) => nextOffset !== undefined);
  await tx.query({
    // Generation is raised, since what is read next may lie before.
    text: `update consumer.checkpoint
      set next_offset = null, high_water = null, records = 0, owner = '', generation = generation + 1, epoch = epoch + 1, updated_at = now(),
        log_since = case log_id when '${REJECTED_LOG}' then clock_timestamp() else log_since end, log_id = nullif(log_id, '${REJECTED_LOG}')
      where group_id = $1 and (next_offset is not null or owner <> '')`,
    values: [group],
  });
  return existing;
}

/** Waits for a batch that is being committed, and for what is being summed up; until the transaction ends none can be. */
async function lockCheckpoints(tx: Tx, group: string): Promise<readonly Checkpoint[]> {
  const rows = await selectCheckpoints(orm(tx), group).for("update");
  // In the order of eras.ts, and not in that in which a trigger comes to them: else each could have what the other waits for.
  await tx.query({ text: "select from events.rollup_era where end_offset is null order by era for update" });
  return rows.map(toCheckpoint);
}

/** Answers since when the log of each is read. */
async function upsertCheckpoints(
  tx: Tx,
  group: string,
  generation: bigint,
  writes: readonly CheckpointWrite[],
): Promise<ReadonlyMap<string, string>> {
  const list = <T>(valueOf: (write: CheckpointWrite) => T): T[] => writes.map(valueOf);
  const { rows } = await tx.query<{ topic: string; partition: number; log_since: string }>({
    text: UPSERT,
    values: [
      group,
      generation,
      list(({ topic }) => topic),
      list(({ partition }) => partition),
      list(({ nextOffset }) => nextOffset),
      list(({ highWater }) => highWater),
      list(({ logId }) => logId),
      list(({ isNewLog }) => isNewLog),
    ],
  });
  return new Map(rows.map((row) => [keyOf(row), row.log_since]));
}

function selectCheckpoints(source: Pick<Orm, "select">, group: string) {
  return source
    .select()
    .from(checkpoints)
    .where(eq(checkpoints.group, group))
    .orderBy(checkpoints.topic, checkpoints.partition);
}

function toCheckpoint(row: typeof checkpoints.$inferSelect): Checkpoint {
  const { topic, partition, owner, generation } = row;
  return {
    topic,
    partition,
    owner,
    generation,
    nextOffset: row.nextOffset ?? undefined,
    highWater: row.highWater ?? undefined,
    logId: row.logId ?? undefined,
  };
}

function maxOffset(a: bigint | undefined, b: bigint): bigint {
  return a === undefined || a < b ? b : a;
}

function keyOf({ topic, partition }: Pick<Checkpoint, "topic" | "partition">): string {
  return `${topic}/${partition}`;
}
