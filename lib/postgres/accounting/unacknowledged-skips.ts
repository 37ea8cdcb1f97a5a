import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { type LogStarts } from "../log/positions.ts";
import { leftLog, startsAsArray } from "./left-log.ts";

// The events of a skip are missing from every sum. The skip counts until a rewind stores those events and so deletes its row,
// or until an operator acknowledges it. It goes on counting after the log has deleted the records, or has been replaced.

/** SQL condition on a row of consumer.skip: records were passed over, and no operator has accepted that. Lost records have loss periods instead. */
export const IS_UNACKNOWLEDGED_SKIP =
  "(kind in ('RESTART', 'ELSEWHERE') and (acknowledged_at >= recorded_at) is not true)";

const RECORDS = "coalesce(sum(to_offset - from_offset), 0)";

/** SQL: how many records the unacknowledged skips have, at most. */
const UNACKNOWLEDGED_RECORDS = `(select ${RECORDS} from consumer.skip where ${IS_UNACKNOWLEDGED_SKIP})`;

/** Returns how many records were skipped and neither stored later nor acknowledged, at most. */
export async function countSkippedRecords(db: Database, signal: AbortSignal): Promise<bigint> {
  const statement = { name: "skips.count", text: `select ${UNACKNOWLEDGED_RECORDS} as records`, values: [] };
  const [row] = await read<{ records: string }>(db, statement, signal);
  return BigInt(row!.records);
}

const ACKNOWLEDGE = `update consumer.skip set acknowledged_at = greatest(now(), recorded_at) where ${IS_UNACKNOWLEDGED_SKIP}`;

/** Acknowledges every skip, and returns how many records those had that were not acknowledged before. */
export async function acknowledgeSkips(db: Database): Promise<bigint> {
  const { rows } = await db.pool.query<{ records: string }>(
    `with acknowledged as (${ACKNOWLEDGE} returning from_offset, to_offset) select ${RECORDS} as records from acknowledged`,
  );
  return BigInt(rows[0]!.records);
}

// The hour allows for a second try of `weir migrate`, if Kafka was unavailable during the first.
const UPGRADE_TIME = `
select applied_at from migration.applied
where name like '%acknowledged_skips%' and applied_at > now() - interval '1 hour'
  and exists (select from consumer.skip where ${IS_UNACKNOWLEDGED_SKIP} and recorded_at < applied_at)`;

/**
 * Completes the migration that added acknowledgements, which cannot ask Kafka. It acknowledges the earlier skips whose records
 * the log no longer has, because nothing can be done about them. At any other time it does nothing.
 */
export async function acknowledgeSkipsOfEarlierReleases(
  db: Pick<Database, "pool">,
  readLogStarts: () => Promise<LogStarts>,
): Promise<void> {
  const [upgrade] = (await db.pool.query<{ applied_at: unknown }>(UPGRADE_TIME)).rows;
  if (upgrade === undefined) return;
  const log = await readLogStarts();
  await db.pool.query(
    `${ACKNOWLEDGE} and recorded_at < $1 and ${leftLog("topic", "skip.partition", "to_offset - 1", "recorded_at")}`,
    [upgrade.applied_at, log.topic, startsAsArray(log)],
  );
}
