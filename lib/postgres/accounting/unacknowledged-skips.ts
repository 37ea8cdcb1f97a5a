import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";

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

const ACKNOWLEDGE = `
with acknowledged as (
  update consumer.skip set acknowledged_at = greatest(now(), recorded_at) where ${IS_UNACKNOWLEDGED_SKIP}
  returning from_offset, to_offset)
select ${RECORDS} as records from acknowledged`;

/** Acknowledges every skip, and returns how many records those had that were not acknowledged before. */
export async function acknowledgeSkips(db: Database): Promise<bigint> {
  const { rows } = await db.pool.query<{ records: string }>(ACKNOWLEDGE);
  return BigInt(rows[0]!.records);
}
