import { isUniqueViolation } from "../db/errors.ts";
import { type Database } from "../db/pool.ts";
import { terminateStalledSessionsDuring } from "../consumers/stalled-sessions.ts";
import { type Tx } from "../db/tx.ts";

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
  /** Which log its offsets are of, as of the take-over. undefined: not known yet; {@link REJECTED_LOG}: none that there is. */
  readonly logId: string | undefined;
  /** Since when that log is read, as PostgreSQL writes a time: what was recorded before is of another one. */
  readonly logSince: string;
  /** Who took it. */
  readonly owner: string;
}

/** Stands for the log of a partition whose log was not the one that was read: no topic has this id. */
export const REJECTED_LOG = "";

/** Whether a log is another one than that of which a checkpoint tells; unknown ids are taken for the same. */
export function isDifferentLog(logId: string | undefined, topicId: string | undefined): boolean {
  return logId === REJECTED_LOG || (logId !== undefined && topicId !== undefined && logId !== topicId);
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

const SET_LOG_ID = `
update consumer.checkpoint
set log_id = $6, updated_at = now(),
  log_since = case when high_water is null and log_id <> $6 and $6 <> '${REJECTED_LOG}' then clock_timestamp() else log_since end
where group_id = $1 and topic = $2 and partition = $3 and epoch = $4 and generation = $5
returning log_since::text`;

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
const ADOPT_CLEARED = `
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
export async function adoptClearedCheckpoints(
  db: Pick<Tx, "query">,
  group: string,
  partitions: readonly Pick<Claim, "topic" | "partition">[],
): Promise<void> {
  const { rows } = await db.query<{ group_id: string; topic: string }>({
    name: "claims.free-places",
    text: ADOPT_CLEARED,
    values: [group, partitions.map(({ topic }) => topic), partitions.map(({ partition }) => partition)],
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
    const { rows } = await terminateStalledSessionsDuring(db, taken);
    return rows[0]!;
  };
  try {
    return await take();
  } catch (error) {
    if (!isUniqueViolation(error)) throw error;
    await adoptClearedCheckpoints(db.pool, group, [{ topic, partition }]);
    return take();
  }
}

/**
 * Notes which log a claim's offsets are of, or that it is {@link REJECTED_LOG}, and answers the claim as it is then; undefined where
 * it is fenced. With the checkpoint cleared, another log than before is taken for what it is.
 */
export async function setLogId(db: Database, claim: Claim, logId: string): Promise<Claim | undefined> {
  const { rows } = await db.pool.query<{ log_since: string }>({
    name: "claims.set-log",
    text: SET_LOG_ID,
    values: [claim.group, claim.topic, claim.partition, claim.epoch, claim.generation, logId],
  });
  return rows[0] && { ...claim, logId, logSince: rows[0].log_since };
}
