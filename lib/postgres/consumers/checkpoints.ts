import { type EventWriter } from "#core/store/writer.ts";

import { type LogOffsets } from "./log-partitions.ts";
import { bulkRows } from "../db/bulk-rows.ts";
import { and, eq, sql } from "../db/drizzle.ts";
import { adoptClearedCheckpoints, isDifferentLog, type LastRecord, REJECTED_LOG } from "./claims.ts";
import { type Database } from "../db/pool.ts";
import { type Orm, orm, ormRead } from "../db/orm.ts";
import { checkpoints } from "../schema/tables/consumers.ts";
import { skipUnaccounted } from "./skips.ts";
import { type Tx } from "../db/tx.ts";

/** A consumer group's position in a partition. */
export interface Checkpoint {
  readonly topic: string;
  readonly partition: number;
  /** The next offset to read. Undefined if nothing has been stored yet or the checkpoint was cleared. */
  readonly nextOffset: bigint | undefined;
  /** The highest `nextOffset` reached on this log. Every offset below it is accounted for. */
  readonly highWater: bigint | undefined;
  /** Starts at 1 and increases whenever the group's checkpoints are moved or cleared. */
  readonly generation: bigint;
  /** Identifies the log that the offsets refer to. See `Claim.logId`. */
  readonly logId: string | undefined;
  /** See `Claim.lastRecord`. */
  readonly lastRecord?: LastRecord;
  /** The worker that last claimed the partition. */
  readonly owner: string;
}

/** Lists a group's checkpoints, sorted by topic and partition. */
export async function listCheckpoints(db: Database, group: string): Promise<readonly Checkpoint[]> {
  const rows = await selectCheckpoints(ormRead(db), group);
  return rows.map(toCheckpoint);
}

/** Lists where a group is in each partition of a topic, and how many milliseconds ago its checkpoint was last written. */
export function listCheckpointTimes(
  db: Database,
  { group, topic }: { readonly group: string; readonly topic: string },
  signal: AbortSignal,
): Promise<readonly { partition: number; generation: bigint; nextOffset: bigint | null; ageMs: number }[]> {
  const { partition, generation, nextOffset, updatedAt } = checkpoints;
  const ageMs = sql<number>`date_part('epoch', now() - ${updatedAt}) * 1000`;
  return ormRead(db, signal)
    .select({ partition, generation, nextOffset, ageMs })
    .from(checkpoints)
    .where(and(eq(checkpoints.group, group), eq(checkpoints.topic, topic)));
}

/** Lists the groups that have checkpoints, sorted by name. */
export async function listGroups(db: Database): Promise<readonly string[]> {
  const { group } = checkpoints;
  const rows = await ormRead(db).selectDistinct({ group }).from(checkpoints).orderBy(group);
  return rows.map((row) => row.group);
}

/** The offset that a group will read next in a partition, or undefined if its position does not belong to this log. */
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
 * Fences the owners of a group's partitions and returns the checkpoints, which cannot change until a partition is
 * claimed again. Waits for any batch that is being committed.
 */
export async function fenceCheckpoints(tx: Tx, group: string): Promise<readonly Checkpoint[]> {
  const rows = await orm(tx)
    .update(checkpoints)
    .set({ epoch: sql`${checkpoints.epoch} + 1`, updatedAt: sql`now()` })
    .where(eq(checkpoints.group, group))
    .returning();
  return rows.map(toCheckpoint);
}

/** A partition's new offset, with the state of the log when the offset was chosen. */
export interface CheckpointMove {
  readonly topic: string;
  readonly partition: number;
  readonly to: bigint;
  /** The log start offset. */
  readonly logStart: bigint;
  /** Undefined if the log reports none. */
  readonly topicId: string | undefined;
  /** If the log has deleted records before they were read, the first of their offsets. They end at `logStart`. */
  readonly lostFrom?: bigint;
}

const WRITES = bulkRows<CheckpointWrite>(
  {
    topic: ["text", (row) => row.topic],
    partition: ["int4", (row) => row.partition],
    next_offset: ["int8", (row) => row.nextOffset],
    high_water: ["int8", (row) => row.highWater],
    log_id: ["text", (row) => row.logId],
    is_new: ["bool", (row) => row.isNewLog],
  },
  { firstParameter: 3 },
);

// Writes all of the group's checkpoints, so that the owners of partitions that do not move are fenced too.
const UPSERT = `
insert into consumer.checkpoint as known
  (group_id, topic, partition, next_offset, high_water, log_id, log_since, generation, epoch, owner)
select $1, topic, partition, next_offset, high_water, log_id, case when is_new then clock_timestamp() else '-infinity' end, $2, 1, ''
from ${WRITES.unnest} as moved (${WRITES.names})
on conflict (group_id, topic, partition) do update
set next_offset = excluded.next_offset, high_water = excluded.high_water, log_id = excluded.log_id, generation = excluded.generation,
  epoch = known.epoch + 1, log_since = greatest(known.log_since, excluded.log_since), updated_at = now()
returning topic, partition, log_since::text`;

/** The new values of one checkpoint. */
interface CheckpointWrite extends Pick<
  Checkpoint,
  "topic" | "partition" | "nextOffset" | "highWater" | "logId"
> {
  /** The log differs from the one that the checkpoint referred to. */
  readonly isNewLog: boolean;
}

/**
 * Moves the checkpoints of an idle group as part of a restart, fences their owners, and returns the new generation.
 *
 * Offsets that are jumped over become RESTART skips, or LOST skips if the log has deleted them, unless they are already
 * accounted for. After a rewind, offsets keep their accounting until they are read again. The current log is accepted
 * even if it was recreated and the group had failed for that reason.
 *
 * @throws OtherGroupError if another group has a checkpoint for one of the partitions.
 */
export async function moveCheckpoints(
  tx: Tx,
  store: EventWriter<Tx>,
  { group, moves }: { readonly group: string; readonly moves: readonly CheckpointMove[] },
): Promise<bigint> {
  await adoptClearedCheckpoints(tx, group, moves);
  const existing = await lockCheckpoints(tx, store, group);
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
    const { lostFrom } = move;
    gaps.push({
      ...move,
      from: lostFrom === undefined ? (highWater ?? logStart) : maxOffset(highWater, lostFrom),
    });
  }
  const generation =
    existing.reduce((last, each) => (each.generation > last ? each.generation : last), 1n) + 1n;
  const written = await upsertCheckpoints(tx, group, generation, writes);
  for (const { topic, partition, from, to, logStart } of gaps) {
    const logSince = written.get(keyOf({ topic, partition }))!;
    const range = { group, topic, partition, logSince };
    if (from < logStart) await skipUnaccounted(tx, store, { ...range, from, to: logStart }, "LOST");
    if (from < to)
      await skipUnaccounted(tx, store, { ...range, from: maxOffset(from, logStart), to }, "RESTART");
  }
  return generation;
}

/**
 * Clears a group's offsets and returns the checkpoints as they were. The transaction must ensure that the group is not
 * consuming. The rows are kept so that their owners stay fenced. Afterwards the group resumes from the log's committed
 * offsets, or another group can take over the topic.
 */
export async function clearCheckpoints(
  tx: Tx,
  store: EventWriter<Tx>,
  group: string,
): Promise<readonly Checkpoint[]> {
  const existing = (await lockCheckpoints(tx, store, group)).filter(
    ({ nextOffset }) => nextOffset !== undefined,
  );
  await tx.query({
    // Otherwise retention would later seem to have deleted these offsets unread.
    text: `update consumer.log_partition as seen set unread_from = greatest(unread_from, high_water)
      from consumer.checkpoint as c where group_id = $1 and c.topic = seen.topic and c.partition = seen.partition`,
    values: [group],
  });
  await tx.query({
    // The generation increases because the group may resume at an earlier offset.
    text: `update consumer.checkpoint
      set next_offset = null, high_water = null, records = 0, owner = '', generation = generation + 1, epoch = epoch + 1, updated_at = now(),
        log_since = case log_id when '${REJECTED_LOG}' then clock_timestamp() else log_since end, log_id = nullif(log_id, '${REJECTED_LOG}')
      where group_id = $1 and (next_offset is not null or owner <> '')`,
    values: [group],
  });
  return existing;
}

/** Waits for running batch commits and the store's background work, and blocks new ones until the transaction ends. */
async function lockCheckpoints(
  tx: Tx,
  store: EventWriter<Tx>,
  group: string,
): Promise<readonly Checkpoint[]> {
  const rows = await selectCheckpoints(orm(tx), group).for("update");
  await store.lockLog(tx);
  return rows.map(toCheckpoint);
}

/** Returns each partition's `log_since`. */
async function upsertCheckpoints(
  tx: Tx,
  group: string,
  generation: bigint,
  writes: readonly CheckpointWrite[],
): Promise<ReadonlyMap<string, string>> {
  const { rows } = await tx.query<{ topic: string; partition: number; log_since: string }>({
    text: UPSERT,
    values: [group, generation, ...WRITES.values(writes)],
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
    ...(row.lastRecordOffset !== null && {
      lastRecord: { offset: row.lastRecordOffset, checksum: row.lastRecordChecksum! },
    }),
  };
}

function maxOffset(a: bigint | undefined, b: bigint): bigint {
  return a === undefined || a < b ? b : a;
}

function keyOf({ topic, partition }: Pick<Checkpoint, "topic" | "partition">): string {
  return `${topic}/${partition}`;
}
