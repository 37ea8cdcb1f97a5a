import { type MustWait, type QueueTimes } from "#core/deliveries/eligibility.ts";
import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { createEvaluator } from "#core/filter/evaluate.ts";
import { examine } from "#core/filter/examine.ts";
import { parseStoredFilter } from "#core/filter/parse.ts";

import { encodeTimestamptz } from "../db/encoding/binary-format.ts";
import { INFINITE_MICROS, microsSql } from "../db/encoding/columns.ts";
import { type Tx } from "../db/tx.ts";
import { type LogEnds, type recoveries } from "../schema/tables/recoveries.ts";

// A bulk cancellation works through a queue in batches. If a worker or a pull meets a delivery that is yet to be cancelled, it
// neither attempts nor cancels it. So if the cancellation is stopped, the remaining deliveries are sent without any repair.

/** SQL: the id of the running recovery for which deliveries of the row `subscription` may have to wait, or null. */
export const AWAITED_RECOVERY: string = `(
  select id from delivery.recovery where recovery.subscription = subscription.key and recovery.state = 'RUNNING'
    and (mode = 'CANCEL' or ordered and (is_catch_up or mode = 'UNDO_CANCEL')))`;

/**
 * The moment of a cancellation's plan, or else of its start, in time and in the event log. The cancellation covers only what
 * came before it.
 */
export interface Cutoff {
  /** How many records of the log came before it and are not stored yet. */
  readonly unstored: bigint;
  /** Whether a delivery was queued before it, or by the storing of an event that was accepted before it. */
  includes(delivery: QueueTimes, stored: StoredEvent): boolean;
}

/** What decides a cutoff. A cancellation without a start time is only planned. */
type Cancellation = Partial<
  Pick<typeof recoveries.$inferSelect, "startedAt" | "snapshotAt" | "followsRecovery" | "logEnds">
>;

/** The time of a cancellation's {@link Cutoff}. */
export function cutoffTimeOf({ snapshotAt, startedAt }: Cancellation): bigint {
  return snapshotAt ?? startedAt ?? INFINITE_MICROS;
}

/**
 * Until when a cancellation covers the deliveries that are retried or backfilled. Whoever stops a recovery in order to cancel
 * wants to be rid of all that it has queued, and it goes on queuing while they read the plan.
 */
export function requeueCutoffOf(cancellation: Cancellation): bigint {
  const { followsRecovery, startedAt = INFINITE_MICROS } = cancellation;
  return followsRecovery ? startedAt : cutoffTimeOf(cancellation);
}

// Where each partition ended at the time of the cutoff ($4). If the topic has been recreated since, those offsets now
// belong to other events, so its partitions are left out.
const ENDS = `
select key::int4 as partition, value as end, greatest(value::int8 - coalesce(next_offset, 0), 0) as unstored
from jsonb_each_text($3) left join consumer.checkpoint on group_id = $1 and topic = $2 and partition = key::int4
where (log_since > $4::timestamptz) is not true`;

/** Reads the cutoff of a cancellation. */
export async function readCutoff(db: Pick<Tx, "query">, cancellation: Cancellation): Promise<Cutoff> {
  const { logEnds } = cancellation;
  const time = cutoffTimeOf(cancellation);
  const requeuedUntil = requeueCutoffOf(cancellation);
  const { rows } = await db.query<{ partition: number; end: string; unstored: string }>({
    text: ENDS,
    values: [logEnds?.group, logEnds?.topic, logEnds?.offsets, encodeTimestamptz(time)],
  });
  const ends = new Map(rows.map(({ partition, end }) => [partition, BigInt(end)]));
  return {
    unstored: rows.reduce((sum, { unstored }) => sum + BigInt(unstored), 0n),
    includes: ({ queuedAt, storedAt }, { position: { topic, partition, offset } }) =>
      queuedAt === storedAt
        ? queuedAt <= time || (topic === logEnds?.topic && offset < (ends.get(partition) ?? 0n))
        : queuedAt <= requeuedUntil,
  };
}

const CANCELLATION = `
select filter, log_ends, ${microsSql("since")} as since, ${microsSql("until")} as until, ${microsSql("started_at")} as started_at,
  ${microsSql("snapshot_at")} as snapshot_at, follows_recovery
from delivery.recovery where id = $1 and mode = 'CANCEL'`;

interface Row {
  readonly filter: string;
  readonly log_ends: LogEnds | null;
  readonly since: string;
  readonly until: string | null;
  readonly started_at: string;
  readonly snapshot_at: string | null;
  readonly follows_recovery: boolean;
}

/**
 * Reads which deliveries must wait for an {@link AWAITED_RECOVERY}: those that a cancellation covers. All wait for an undo
 * or a catch-up, because any of them may have the order key of one that it has yet to queue.
 */
export async function readMustWait(db: Pick<Tx, "query">, recovery: string): Promise<MustWait> {
  const [row] = (await db.query<Row>({ text: CANCELLATION, values: [recovery] })).rows;
  const filter = row && parseStoredFilter(row.filter);
  if (row === undefined || !filter?.ok) return () => true;
  const cancellation = {
    startedAt: BigInt(row.started_at),
    snapshotAt: row.snapshot_at === null ? null : BigInt(row.snapshot_at),
    followsRecovery: row.follows_recovery,
    logEnds: row.log_ends,
  };
  const now = Number(cutoffTimeOf(cancellation) / 1_000n);
  const range = { since: BigInt(row.since), until: row.until === null ? null : BigInt(row.until) };
  const cutoff = await readCutoff(db, cancellation);
  const matches = createEvaluator(filter.value);
  return (delivery, stored) =>
    cutoff.includes(delivery, stored) && contains(range, occurredAt(stored)) && matches(examine(stored), now);
}

/** Whether a time is in the range of a recovery or cancellation. */
export function contains(
  { since, until }: { readonly since: bigint; readonly until: bigint | null },
  time: bigint,
): boolean {
  return time >= since && (until === null || time < until);
}
