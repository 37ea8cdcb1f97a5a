import { weirCommand } from "#runtime/installation.ts";
import { isUniqueViolation } from "../db/errors.ts";
import { type Database } from "../db/pool.ts";
import { NOTE_STORING } from "../restores/hold.ts";
import { terminateStalledSessionsDuring } from "./stalled-sessions.ts";
import { type Tx } from "../db/tx.ts";

/** The record at the highest offset that a checkpoint has passed in a log. */
export interface LastRecord {
  readonly offset: bigint;
  readonly checksum: number;
}

/** The right to write a group's checkpoint for one partition, until another member takes the partition over. */
export interface Claim {
  readonly group: string;
  readonly topic: string;
  readonly partition: number;
  /** Incremented by each takeover. Writes under an older epoch are fenced. */
  readonly epoch: bigint;
  /** Incremented only when the group is restarted. */
  readonly generation: bigint;
  /** The next offset to read, as of the takeover or the last batch; undefined if nothing was ever stored. */
  readonly nextOffset: bigint | undefined;
  /** The highest `nextOffset` ever reached on this log. */
  readonly highWater: bigint | undefined;
  /** Undefined if it is not known yet. */
  readonly lastRecord?: LastRecord | undefined;
  /** The end of the last skip on this log, as of the takeover. Skips remain when a checkpoint is cleared. */
  readonly skippedTo?: bigint | undefined;
  /** No batch is stored, but an earlier takeover began reading at the log start, or may have before a restore. */
  readonly hasBegun?: boolean;
  /** The topic id that the offsets belong to; undefined if not known yet. See also {@link REJECTED_LOG}. */
  readonly logId: string | undefined;
  /** When reading of this log began, as PostgreSQL timestamp text. Rows recorded earlier belong to a previous log. */
  readonly logSince: string;
  /**
   * If the log is in this database, when the server that granted the claim started. No other server accepts the claim, because
   * after a failover the records that were read may be gone, and their offsets be those of new ones.
   */
  readonly serverStart?: string | undefined;
  /** The hold's `lastStoredAt` in milliseconds, if the partition was taken over during the hold after a restore. */
  readonly backupTime?: number | undefined;
  /** The worker that holds the claim. */
  readonly owner: string;
}

/** The `logId` of a partition whose log was found not to match its checkpoint. No real topic has this id. */
export const REJECTED_LOG = "";

/** Whether a checkpoint belongs to a different log than the topic's current one. Unknown ids count as the same log. */
export function isDifferentLog(logId: string | undefined, topicId: string | undefined): boolean {
  return logId === REJECTED_LOG || (logId !== undefined && topicId !== undefined && logId !== topicId);
}

// A takeover saves the log id and, unless it begins at the log start, a first batch that skips to its offset. A backup
// can be older than the first takeover, so after `weir restore` every partition counts as begun.
const TAKE_OVER = `
with noted as (${NOTE_STORING})
insert into consumer.checkpoint as known (group_id, topic, partition, owner, epoch)
values ($1, $2, $3, $4, 1)
on conflict (group_id, topic, partition)
do update set epoch = known.epoch + 1, owner = excluded.owner, updated_at = now()
returning epoch, generation, next_offset, high_water, last_record_offset, last_record_checksum, log_id, log_since::text, (
  select to_offset from consumer.skip
  where skip.group_id = known.group_id and skip.topic = known.topic and skip.partition = known.partition and recorded_at >= known.log_since
  order by from_offset desc limit 1
) as skipped_to, next_offset is null and generation = 1 and (log_id <> '${REJECTED_LOG}' or exists (select from admin.restore)) as has_begun,
  (select pg_postmaster_start_time()::text from event_log.topic where name = known.topic) as server_start,
  (select date_part('epoch', last_stored_at) * 1000 from admin.restore where released_at is null) as backup_time`;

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
  readonly last_record_offset: string | null;
  readonly last_record_checksum: number;
  readonly log_id: string | null;
  readonly log_since: string;
  readonly skipped_to: string | null;
  readonly has_begun: boolean | null;
  readonly server_start: string | null;
  readonly backup_time: number | null;
}

/**
 * Another consumer group stores the topic in this database. The message names it, advises going back to it, and
 * explains how to hand the topic over.
 */
export class OtherGroupError extends Error {
  override readonly name = "OtherGroupError";

  constructor(group: string, topic: string, other: string) {
    super(
      `The consumer group ${other} stores ${topic} in this database. Only one group can store a topic, so ${group} stores nothing. ` +
        `Set WEIR_PERSIST_GROUP back to ${other}, and restart Weir. ` +
        "Hand the topic over only if you need the new name, because the new group reads the log again, which can bring resolved dead letters back as unresolved. " +
        `To do so, run: ${weirCommand(`consumers stop ${other}`)}, then ${weirCommand(`consumers clear-checkpoints ${other}`)}`,
    );
  }
}

// The row is reused because it records which log is read and since when. Setting the generation tells the store
// that offsets may be read again.
const ADOPT_CLEARED = `
with wanted as (
  select * from unnest($2::text[], $3::int4[]) as wanted (topic, partition)
), cleared as (
  update consumer.checkpoint set group_id = $1, generation = 1, updated_at = now()
  where group_id <> $1 and (topic, partition) in (table wanted) and owner = '' and next_offset is null
  returning topic, partition
)
select group_id, topic from consumer.checkpoint
where group_id <> $1 and (topic, partition) in (table wanted) and (topic, partition) not in (table cleared) limit 1`;

/**
 * Transfers to `group` the checkpoints of other groups that were cleared and have not been taken over since.
 *
 * @throws OtherGroupError if another group still has a checkpoint for one of the partitions.
 */
export async function adoptClearedCheckpoints(
  db: Pick<Tx, "query">,
  group: string,
  partitions: readonly Pick<Claim, "topic" | "partition">[],
): Promise<void> {
  const { rows } = await db.query<{ group_id: string; topic: string }>({
    name: "claims.adopt-cleared",
    text: ADOPT_CLEARED,
    values: [group, partitions.map(({ topic }) => topic), partitions.map(({ partition }) => partition)],
  });
  const [other] = rows;
  if (other !== undefined) throw new OtherGroupError(group, other.topic, other.group_id);
}

/**
 * Takes a partition over, which fences its previous owner. If that owner is committing a batch, this waits for it, up
 * to the statement timeout; a stalled session is terminated after a few seconds.
 *
 * @throws OtherGroupError if another group has a checkpoint for the partition. Nothing is changed in that case.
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
    lastRecord:
      row.last_record_offset === null
        ? undefined
        : { offset: BigInt(row.last_record_offset), checksum: row.last_record_checksum },
    skippedTo: row.skipped_to === null ? undefined : BigInt(row.skipped_to),
    hasBegun: row.has_begun === true,
    logId: row.log_id ?? undefined,
    logSince: row.log_since,
    serverStart: row.server_start ?? undefined,
    backupTime: row.backup_time ?? undefined,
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
 * Saves the topic id (or {@link REJECTED_LOG}) that the claim's offsets belong to. Returns the updated claim, or undefined
 * if it is fenced. If the checkpoint was cleared, a different id starts a new log.
 */
export async function setLogId(db: Database, claim: Claim, logId: string): Promise<Claim | undefined> {
  const { rows } = await db.pool.query<{ log_since: string }>({
    name: "claims.set-log",
    text: SET_LOG_ID,
    values: [claim.group, claim.topic, claim.partition, claim.epoch, claim.generation, logId],
  });
  return rows[0] && { ...claim, logId, logSince: rows[0].log_since };
}

/** Saves the record with which the claim's log is recognised. Does nothing if the claim is fenced. */
export async function setLastRecord(
  db: Database,
  claim: Claim,
  { offset, checksum }: LastRecord,
): Promise<void> {
  await db.pool.query({
    text: `update consumer.checkpoint set last_record_offset = $6, last_record_checksum = $7
      where group_id = $1 and topic = $2 and partition = $3 and epoch = $4 and generation = $5`,
    values: [claim.group, claim.topic, claim.partition, claim.epoch, claim.generation, offset, checksum],
  });
}

/**
 * Marks a partition's log as different from the one that was read, and fences the partition's owner. Does nothing if the
 * checkpoint has moved to another generation, because that may have accepted the log.
 */
export async function rejectLog(
  db: Database,
  { topic, partition, generation }: Pick<Claim, "topic" | "partition" | "generation">,
): Promise<void> {
  await db.pool.query({
    text: `update consumer.checkpoint set log_id = '${REJECTED_LOG}', epoch = epoch + 1
      where topic = $1 and partition = $2 and generation = $3`,
    values: [topic, partition, generation],
  });
}
