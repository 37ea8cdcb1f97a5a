import { type StoredEvent } from "#core/event.ts";

import { insertDeadLetters, insertDuplicates, type SetAsideRecord } from "./accounting.ts";
import { encodeArray } from "../db/binary-format.ts";
import { encodeEvents, insertEvents } from "./events.ts";
import { isUniqueViolation } from "../db/errors.ts";
import { type Database } from "../db/pool.ts";
import { pastSilentWorkers } from "../consumers/stalled-sessions.ts";
import { cutSkips, insertSkips, type Skip, skipRest } from "../consumers/skips.ts";
import { transaction, type Tx } from "../db/tx.ts";

/** The right to write for one partition of a group, until another member takes the partition over. */
export interface Claim {
  readonly group: string;
  readonly topic: string;
  readonly partition: number;
  /** Raised by each take-over; a write under an older one is fenced. */
  readonly epoch: bigint;
  /** Raised only by a restart of the group. */
  readonly generation: bigint;
  /** The offset to read next, as of the take-over or of a later batch; undefined where nothing was ever stored. */
  readonly nextOffset: bigint | undefined;
  /** The highest nextOffset there ever was on this log. */
  readonly highWater: bigint | undefined;
  /** Where the last skip of this log ends, as of the take-over; undefined without one. Skips stay when a checkpoint is cleared. */
  readonly skippedTo?: bigint | undefined;
  /** Which log its offsets are of, as of the take-over. undefined: not known yet; {@link REFUSED_LOG}: none that there is. */
  readonly logId: string | undefined;
  /** Since when that log is read, as PostgreSQL writes a time: what was recorded before is of another one. */
  readonly logSince: string;
  /** Who took it. */
  readonly owner: string;
}

/** Stands for the log of a partition whose log was not the one that was read: no topic has this id. */
export const REFUSED_LOG = "";

/** Whether a log is another one than that of which a checkpoint tells; unknown ids are taken for the same. */
export function isAnotherLog(logId: string | undefined, topicId: string | undefined): boolean {
  return logId === REFUSED_LOG || (logId !== undefined && topicId !== undefined && logId !== topicId);
}

/** What a stretch of a partition came to. Every offset of it is one of the three, so that each is accounted for. */
export interface Batch {
  /** The events to store. */
  readonly events: readonly StoredEvent[];
  /** The records that were set aside: their letters are durable. */
  readonly deadLetters: readonly SetAsideRecord[];
  /** What the log has no records for. */
  readonly skips: readonly Skip<"NO_RECORD">[];
  /** One past the stretch's end. */
  readonly nextOffset: bigint;
}

/** A batch with the right to store it. */
export interface ClaimedBatch {
  readonly claim: Claim;
  readonly batch: Batch;
}

/** What became of a batch. */
export type PersistResult =
  | ({ readonly outcome: "stored" } & StoredCounts)
  /**
   * Another member has taken the partition over, or the checkpoint is behind the claim, since the database was restored or has
   * failed over to a replica that was behind. Nothing was written, and nothing ever will be under this claim.
   */
  | { readonly outcome: "fenced" };

/** What became of the events of a batch that is durable. */
export interface StoredCounts {
  readonly written: number;
  /** Their key had a row of another record, with the same attributes and payload. */
  readonly duplicates: number;
  /** As duplicates, but something differed. */
  readonly conflicts: number;
  /** They were stored before: the batch, or a part of it, was offered again. */
  readonly redelivered: number;
}

const TAKE_OVER = `
insert into consumer.checkpoint as held (group_id, topic, partition, owner, epoch)
values ($1, $2, $3, $4, 1)
on conflict (group_id, topic, partition)
do update set epoch = held.epoch + 1, owner = excluded.owner, updated_at = now()
returning epoch, generation, next_offset, high_water, log_id, log_since::text, (
  select to_offset from consumer.skip
  where skip.group_id = held.group_id and skip.topic = held.topic and skip.partition = held.partition and recorded_at >= held.log_since
  order by from_offset desc limit 1
) as skipped_to`;

const SET_LOG = `
update consumer.checkpoint
set log_id = $6, updated_at = now(),
  log_since = case when high_water is null and log_id <> $6 and $6 <> '${REFUSED_LOG}' then clock_timestamp() else log_since end
where group_id = $1 and topic = $2 and partition = $3 and epoch = $4 and generation = $5
returning log_since::text`;

// The epoch is checked by the statement that moves the offset, and its row stays locked until the end of the
// transaction: a take-over waits for the batch in flight and then begins after it. The same batch again, or a part of
// it, finds the offset where it must be and changes nothing but the count. A checkpoint behind the claim has lost batches that
// were committed: to go on would pass them.
const ADVANCE = `
update consumer.checkpoint as held
set next_offset = greatest(held.next_offset, batch.next_offset), high_water = greatest(held.high_water, batch.next_offset),
  records = held.records + batch.records, updated_at = now()
from unnest($3::int4[], $4::int8[], $5::int8[], $6::int8[], $7::int8[], $8::int8[])
  as batch (partition, epoch, generation, next_offset, records, least)
where held.group_id = $1 and held.topic = $2 and held.partition = batch.partition and held.epoch = batch.epoch
  and held.generation = batch.generation and (batch.least is null or held.next_offset >= batch.least)`;

interface TakeOverRow {
  readonly epoch: string;
  readonly generation: string;
  readonly next_offset: string | null;
  readonly high_water: string | null;
  readonly log_id: string | null;
  readonly log_since: string;
  readonly skipped_to: string | null;
}

/** Another consumer group stores the topic in this database. The message says which one, and how to hand the topic over. */
export class OtherGroupError extends Error {
  override readonly name = "OtherGroupError";

  constructor(group: string, topic: string, other: string) {
    super(
      `The consumer group ${other} stores ${topic} in this database, and a topic is stored by one group: ${group} stores nothing ` +
        `of it. Where it is to take the topic over: npx weir consumers stop ${other}, then npx weir consumers clear-checkpoints ${other}`,
    );
  }
}

// The row is kept for what it knows of the log: which one is read, and since when. To set the generation begins an era of the sums by
// hour, which is the new group's.
const FREE_PLACES = `
with place as (
  select * from unnest($2::text[], $3::int4[]) as place (topic, partition)
), cleared as (
  update consumer.checkpoint set group_id = $1, generation = 1, updated_at = now()
  where group_id <> $1 and (topic, partition) in (table place) and owner = '' and next_offset is null
  returning topic, partition
)
select group_id, topic from consumer.checkpoint
where group_id <> $1 and (topic, partition) in (table place) and (topic, partition) not in (table cleared) limit 1`;

/**
 * Makes room for a group's checkpoints: one of another group that was cleared, and that nobody has taken over since, becomes the
 * group's own.
 *
 * @throws OtherGroupError where another group has a checkpoint there.
 */
export async function freePlaces(
  db: Pick<Tx, "query">,
  group: string,
  places: readonly Pick<Claim, "topic" | "partition">[],
): Promise<void> {
  const { rows } = await db.query<{ group_id: string; topic: string }>({
    name: "claims.free-places",
    text: FREE_PLACES,
    values: [group, places.map(({ topic }) => topic), places.map(({ partition }) => partition)],
  });
  const [held] = rows;
  if (held !== undefined) throw new OtherGroupError(group, held.topic, held.group_id);
}

/**
 * Takes a partition over for its new owner: from here on a former owner is fenced. Waits for a batch of the former
 * owner that is being committed, within the statement timeout; one that says nothing any more is given up after seconds.
 *
 * @throws OtherGroupError where another group has a checkpoint of the partition; nothing has changed then.
 */
export async function takeOver(
  db: Database,
  partition: Pick<Claim, "group" | "topic" | "partition" | "owner">,
): Promise<Claim> {
  const row = await insertClaim(db, partition);
  return {
    group: partition.group,
    topic: partition.topic,
    partition: partition.partition,
    owner: partition.owner,
    epoch: BigInt(row.epoch),
    generation: BigInt(row.generation),
    nextOffset: row.next_offset === null ? undefined : BigInt(row.next_offset),
    highWater: row.high_water === null ? undefined : BigInt(row.high_water),
    skippedTo: row.skipped_to === null ? undefined : BigInt(row.skipped_to),
    logId: row.log_id ?? undefined,
    logSince: row.log_since,
  };
}

async function insertClaim(
  db: Database,
  { group, topic, partition, owner }: Pick<Claim, "group" | "topic" | "partition" | "owner">,
): Promise<TakeOverRow> {
  const take = async (): Promise<TakeOverRow> => {
    const taken = db.pool.query<TakeOverRow>({
      name: "claims.take-over",
      text: TAKE_OVER,
      values: [group, topic, partition, owner],
    });
    const { rows } = await pastSilentWorkers(db, taken);
    return rows[0]!;
  };
  try {
    return await take();
  } catch (error) {
    if (!isUniqueViolation(error)) throw error;
    await freePlaces(db.pool, group, [{ topic, partition }]);
    return take();
  }
}

/**
 * Notes which log a claim's offsets are of, or that it is {@link REFUSED_LOG}, and answers the claim as it is then; undefined where
 * it is fenced. With the checkpoint cleared, another log than before is taken for what it is.
 */
export async function setLog(db: Database, claim: Claim, logId: string): Promise<Claim | undefined> {
  const { rows } = await db.pool.query<{ log_since: string }>({
    name: "claims.set-log",
    text: SET_LOG,
    values: [claim.group, claim.topic, claim.partition, claim.epoch, claim.generation, logId],
  });
  return rows[0] && { ...claim, logId, logSince: rows[0].log_since };
}

/**
 * Stores a batch and moves the checkpoint past it, in one transaction: either all of it is durable or nothing. The same
 * batch may be offered again after any error, a lost COMMIT included, whole or in parts.
 *
 * @throws what PostgreSQL or the connection said; see {@link classify} for what to do then.
 */
export async function persistBatch(db: Database, claim: Claim, batch: Batch): Promise<PersistResult> {
  const encoded = encodeEvents(batch.events);
  return transaction(db, async (tx) => {
    if (!(await advanceCheckpoints(tx, [{ claim, batch }]))) return { outcome: "fenced" };
    if (isReadAgain(claim, batch)) await cutSkips(tx, claim, { from: startOf(batch), to: batch.nextOffset });
    const { written, repeated } = await insertEvents(tx, batch.events, encoded, claim.logSince);
    await insertDuplicates(tx, repeated, claim.logSince);
    await insertDeadLetters(tx, claim.group, batch.deadLetters, claim.logSince);
    await insertSkips(tx, claim, batch.skips);
    const others = repeated.filter(({ isSamePosition }) => !isSamePosition);
    const conflicts = others.filter(({ differs }) => differs).length;
    return {
      outcome: "stored",
      written: written.length,
      duplicates: others.length - conflicts,
      conflicts,
      redelivered: repeated.length - others.length,
    };
  });
}

/**
 * Moves the checkpoint over a stretch that is not read, and writes that down as a skip, in one transaction; but for what was
 * accounted for before, by whatever checkpoint. Answers how many offsets are skipped; undefined where the claim is fenced.
 */
export async function passOver(
  db: Database,
  claim: Claim,
  { from, to, kind }: Skip,
): Promise<bigint | undefined> {
  return transaction(db, async (tx) => {
    const batch = { events: [], deadLetters: [], skips: [], nextOffset: to };
    const isOurs = await advanceCheckpoints(tx, [{ claim, batch }]);
    return isOurs ? skipRest(tx, { ...claim, from, to }, kind) : undefined;
  });
}

/** Whether something may be said of a batch's offsets already: as after a restart. Above the high water and all skips nothing is. */
export function isReadAgain({ highWater = 0n, skippedTo = 0n }: Claim, batch: Batch): boolean {
  const from = startOf(batch);
  return from < highWater || from < skippedTo;
}

/** The first offset of a batch: each is one of the three. */
function startOf({ events, deadLetters, skips, nextOffset }: Batch): bigint {
  const offsets = [
    events[0]?.position.offset,
    skips[0]?.from,
    ...deadLetters.map(({ position }) => position.offset),
  ];
  return offsets.reduce<bigint>(
    (first, offset) => (offset !== undefined && offset < first ? offset : first),
    nextOffset,
  );
}

/**
 * Moves the checkpoints of claims, of different partitions of one topic, past their batches; false where one of them is fenced,
 * and then the transaction must not be committed.
 */
export async function advanceCheckpoints(tx: Tx, batches: readonly ClaimedBatch[]): Promise<boolean> {
  const { group, topic } = batches[0]!.claim;
  const list = (valueOf: (each: ClaimedBatch) => bigint | undefined): Buffer =>
    encodeArray("int8", batches.map(valueOf));
  const { rowCount } = await tx.query({
    name: "claims.advance",
    text: ADVANCE,
    values: [
      group,
      topic,
      encodeArray(
        "int4",
        batches.map(({ claim }) => claim.partition),
      ),
      list(({ claim }) => claim.epoch),
      list(({ claim }) => claim.generation),
      list(({ batch }) => batch.nextOffset),
      list(({ batch }) => BigInt(batch.events.length + batch.deadLetters.length)),
      list(({ claim }) => claim.nextOffset),
    ],
  });
  return rowCount === batches.length;
}
