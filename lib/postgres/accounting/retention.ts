import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { type LogStarts } from "../log/positions.ts";
import { leftLog, startsAsArray } from "./left-log.ts";
import { IS_UNACKNOWLEDGED_SKIP } from "./unacknowledged-skips.ts";

/** The parameters of {@link deleteAccountingRows}. */
export interface AccountingRetention {
  /** Rows that have not changed since this time have expired. */
  readonly cutoff: Date;
  readonly events: LogStarts;
  readonly deadLetters: LogStarts;
}

/** The number of rows deleted, by table. */
export type DeletedRows = Readonly<Record<"dead_letter" | "replay" | "skip", number>>;

const BATCH_SIZE = 10_000;

// Reconciliation would restore the row of a dead letter that is still in its topic, as unresolved.
const EXPIRED_DEAD_LETTER = `greatest(replayed_at, resolved_at) < $1
  and ${leftLog("topic", "expired.partition", `"offset"`, "recorded_at")}
  and (letter_topic <> $4 or letter_offset < ($5::int8[])[letter_partition + 1])`;

const EXPIRED_REPLAY = `replayed_at < $1 and ${leftLog("to_topic", "to_partition", "to_offset", "replayed_at")}
  and not exists (
    select from consumer.dead_letter as letter
    where (letter.group_id, letter.topic, letter.partition, letter."offset")
      = (expired.group_id, expired.topic, expired.partition, expired."offset"))`;

const EXPIRED_SKIP = `recorded_at < $1 and not ${IS_UNACKNOWLEDGED_SKIP}
  and ${leftLog("topic", "expired.partition", "to_offset - 1", "recorded_at")}`;

const deleteBatch = (table: string, condition: string): string => `
with deleted as (
  delete from consumer.${table} where ctid = any(array(
    select ctid from consumer.${table} as expired where ${condition} limit ${BATCH_SIZE} for update skip locked))
  returning 1
), noted as (
  insert into consumer.retention as known (topic, cutoff) select $2, $1 where exists (select from deleted)
  on conflict (topic) do update set cutoff = greatest(known.cutoff, excluded.cutoff)
)
select count(*)::int as count from deleted`;

/**
 * Deletes expired rows of resolved dead letters, replays and skips. It keeps every row about an offset that the log still
 * has, because the audit needs it. It also keeps a replay for as long as its dead letter, and a skip until it is acknowledged.
 * Safe to call from several processes.
 */
export async function deleteAccountingRows(
  db: Database,
  { cutoff, events, deadLetters }: AccountingRetention,
  signal: AbortSignal,
): Promise<DeletedRows> {
  async function deleteAll(table: keyof DeletedRows, condition: string, ...more: unknown[]): Promise<number> {
    const values = [cutoff, events.topic, startsAsArray(events), ...more];
    let total = 0;
    for (let count = BATCH_SIZE; count === BATCH_SIZE && !signal.aborted; total += count) {
      const { rows } = await db.pool.query<{ count: number }>(deleteBatch(table, condition), values);
      count = rows[0]!.count;
    }
    return total;
  }
  const letters = [deadLetters.topic, startsAsArray(deadLetters)];
  return {
    dead_letter: await deleteAll("dead_letter", EXPIRED_DEAD_LETTER, ...letters),
    replay: await deleteAll("replay", EXPIRED_REPLAY),
    skip: await deleteAll("skip", EXPIRED_SKIP),
  };
}

/** The day, such as "2026-08-01", up to which retention may have deleted a topic's dead letters and skips, if any. */
export async function accountingDeletedUntil(
  db: Database,
  topic: string,
  signal: AbortSignal,
): Promise<string | undefined> {
  const text = `select to_char(cutoff at time zone 'UTC', 'YYYY-MM-DD') as until from consumer.retention where topic = $1`;
  const [row] = await read<{ until: string }>(db, { text, values: [topic] }, signal);
  return row?.until;
}

/**
 * Deletes the duplicates that were recorded before a time, and returns how many. The log must no longer have their records.
 */
export async function deleteDuplicates(db: Database, before: Date, signal: AbortSignal): Promise<number> {
  for (let removed = 0; ;) {
    const { rowCount } = await db.pool.query({
      text: `delete from events.duplicate where ctid = any(array(
        select ctid from events.duplicate where recorded_at < $1 limit ${BATCH_SIZE}))`,
      values: [before],
    });
    removed += rowCount ?? 0;
    if ((rowCount ?? 0) < BATCH_SIZE || signal.aborted) return removed;
  }
}
