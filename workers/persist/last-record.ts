import { crc32 } from "node:zlib";

import { ignoreThrottling } from "#event-log/errors.ts";
import { type Admin, type LogRange, type ReceivedRecord, type TopicPartition } from "#event-log/log.ts";
import { type Claim, type LastRecord } from "#postgres/consumers/claims.ts";

/** The checksum of a record that the log had already deleted. If a record turns up there, the log has gone backwards. */
const DELETED = 0;

/** Identifies a record by its offset and content. The content includes the time of acceptance, so a resent event differs. */
export function toLastRecord({ offset, timestamp, key, value, headers }: ReceivedRecord): LastRecord {
  const parts = [String(timestamp), key, value, ...headers.flat()];
  // PostgreSQL's integers are signed.
  const checksum = parts.reduce((sum, part) => (part?.length ? crc32(part, sum) : sum), 0) | 0;
  return { offset, checksum };
}

/**
 * Whether the log has a different record where the last one was read, which proves that it went backwards and reused its
 * offsets. A missing record proves nothing, because retention and compaction also remove records. Nor does a stale
 * broker's record, so this rejects if the record differs and the leader cannot be confirmed.
 */
export async function isOverwritten(
  admin: Pick<Admin, "readFrom">,
  { topic, partition, lastRecord }: TopicPartition & { readonly lastRecord?: LastRecord | undefined },
): Promise<boolean> {
  if (lastRecord === undefined) return false;
  const differs = async (confirmLeader: boolean): Promise<boolean> => {
    const record = await readRecord(admin, { topic, partition }, lastRecord.offset, confirmLeader);
    return record !== undefined && toLastRecord(record).checksum !== lastRecord.checksum;
  };
  return (await differs(false)) && differs(true);
}

/**
 * Looks up the record below a checkpoint that has got there without reading it, as by a reset. Without that record, a restore
 * could refill the skipped offsets unnoticed. Returns undefined if the claim already knows it, or the offset has no record.
 */
export async function findPassedRecord(
  admin: Pick<Admin, "readFrom">,
  { topic, partition, highWater = 0n, skippedTo, lastRecord }: Claim,
  { start }: Pick<LogRange, "start">,
): Promise<LastRecord | undefined> {
  const offset = highWater - 1n;
  if (offset <= (lastRecord?.offset ?? -1n)) return undefined;
  if (offset < start) return skippedTo === highWater ? { offset, checksum: DELETED } : undefined;
  const record = await readRecord(admin, { topic, partition }, offset);
  return record && toLastRecord(record);
}

async function readRecord(
  admin: Pick<Admin, "readFrom">,
  partition: TopicPartition,
  offset: bigint,
  confirmLeader = false,
): Promise<ReceivedRecord | undefined> {
  // Even with a 1-byte limit, a fetch returns the whole batch that contains the offset.
  // Under a quota, that batch may never be readable, and must not hold up the records after it.
  const fetched = await admin.readFrom(partition, offset, 1, { confirmLeader }).catch(ignoreThrottling);
  return fetched?.records.find((record) => record.offset === offset);
}
