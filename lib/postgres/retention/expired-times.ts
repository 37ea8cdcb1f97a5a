import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { type Tx } from "../db/tx.ts";

// Times are in milliseconds since 1970.

/** How far retention has come. A time is undefined until retention has recorded one. */
export interface ExpiredTimes {
  /** The end of the latest expired period that had events. */
  readonly removedBefore: number | undefined;
  /** All time before this has expired, whether or not it had events. */
  readonly expiredBefore: number | undefined;
}

/** Records that retention is about to remove everything before a time, and whether it has found events there. */
export async function recordExpiredTime(
  db: Pick<Tx, "query">,
  before: number,
  hadEvents: boolean,
): Promise<void> {
  const text =
    "insert into consumer.expired_time (expired_before, had_events) values ($1, $2) on conflict do nothing";
  await db.query({ text, values: [new Date(before), hadEvents] });
}

const LATEST = `
select (select max(expired_before) from consumer.expired_time where had_events) as removed,
  (select max(expired_before) from consumer.expired_time) as expired`;

/** Reads the latest times that were recorded. */
export async function readExpiredTimes(db: Database, signal: AbortSignal): Promise<ExpiredTimes> {
  const statement = { name: "expired-times.latest", text: LATEST };
  const [row] = await read<Record<"removed" | "expired", Date | null>>(db, statement, signal);
  return { removedBefore: row!.removed?.getTime(), expiredBefore: row!.expired?.getTime() };
}
