import { millisSql } from "../db/encoding/columns.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { type Tx } from "../db/tx.ts";

// Times are in milliseconds since 1970.

/** The retention of whole periods, or the short retention of some sources. */
export type RetentionKind = "long" | "short";

/** How far retention has come. A time is undefined until retention has recorded one. */
export interface ExpiredTimes {
  /** The end of the latest expired period that had events. */
  readonly removedBefore: number | undefined;
  /** All time before this has expired, whether or not it had events. */
  readonly expiredBefore: number | undefined;
  /** No removed event was received after both this time and the end of its period. */
  readonly lastReceived: Readonly<Partial<Record<RetentionKind, number>>>;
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

/** Forgets that time after `now` has expired without events, which a clock that was ahead has recorded. */
export async function takeBackExpiredTime(db: Database, now: Date): Promise<void> {
  await db.pool.query("delete from consumer.expired_time where expired_before > $1 and not had_events", [
    now,
  ]);
}

const RECORD_RECEIVE_TIME = `
insert into consumer.expired_receive_time as known (retention, latest) values ($1, $2)
on conflict (retention) do update set latest = greatest(known.latest, excluded.latest)`;

/** Records the highest receive time of some events. Call it in the transaction that removes them. */
export async function recordExpiredReceiveTime(tx: Tx, kind: RetentionKind, latest: number): Promise<void> {
  await tx.query({ text: RECORD_RECEIVE_TIME, values: [kind, new Date(latest)] });
}

interface LatestRow {
  readonly removed: Date | null;
  readonly expired: Date | null;
  readonly received: ExpiredTimes["lastReceived"] | null;
}

const LATEST = `
select (select max(expired_before) from consumer.expired_time where had_events) as removed,
  (select max(expired_before) from consumer.expired_time) as expired,
  (select json_object_agg(retention, ${millisSql("latest")}) from consumer.expired_receive_time) as received`;

/** Reads the latest times that were recorded. */
export async function readExpiredTimes(db: Database, signal: AbortSignal): Promise<ExpiredTimes> {
  const statement = { name: "expired-times.latest", text: LATEST };
  const [row] = await read<LatestRow>(db, statement, signal);
  return {
    removedBefore: row!.removed?.getTime(),
    expiredBefore: row!.expired?.getTime(),
    lastReceived: row!.received ?? {},
  };
}
