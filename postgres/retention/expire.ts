import { type StoreMaintenance } from "#core/store/maintenance.ts";
import { type PartitionRange } from "#core/store/log.ts";
import { type TimeSpan } from "#core/store/periods.ts";
import { withinStep } from "#core/store/steps.ts";
import { type EventWriter } from "#core/store/writer.ts";

import { isLockTimeout } from "../db/errors.ts";
import { type Database } from "../db/pool.ts";
import { transaction, type Tx } from "../db/tx.ts";
import { type LogStarts } from "../log/positions.ts";
import { type DeliveryCursor, findNeeded, fromTime, purgeFinished } from "./deliveries.ts";
import { forgetExpired, recordExpired } from "./expired-ranges.ts";
import { holdEvents, releaseHeld } from "./held-events.ts";

/** The parameters of {@link expireEvents}. */
export interface Expiry {
  readonly db: Database;
  readonly store: StoreMaintenance<Tx>;
  readonly events: Pick<EventWriter<Tx>, "fetch" | "listKeys">;
  /** Periods that end at or before this time are removed. */
  readonly cutoff: Date;
  /** Also frees their space. */
  readonly drop: boolean;
  /** Earlier offsets cannot be audited or read again, so they are not recorded. */
  readonly log: LogStarts;
  readonly signal: AbortSignal;
}

/** Runs one step, in a transaction of its own or in that of the removal. */
type Step = <T>(work: (tx: Tx) => Promise<T>) => Promise<T>;

/** How far storing had come at one moment. */
interface Progress {
  readonly lastDelivery: string;
  readonly checkpoints: readonly CheckpointRow[];
}

interface CheckpointRow {
  readonly topic: string;
  readonly partition: number;
  readonly log_since: string;
  /** Changes whenever the checkpoint is moved, cleared or handed over. */
  readonly run: string;
  readonly next_offset: string | null;
  readonly high_water: string | null;
}

const STEP_EVENTS = 20_000;
const LOCK_TIMEOUT_MS = 5_000;
const MAX_INT64 = 2n ** 63n - 1n;
/** Before any event, in microseconds since 1970. */
const EARLIEST_TIME = -MAX_INT64;

/**
 * Removes the expired periods from any event store. Before each goes, its offsets are recorded and the events that
 * deliveries still need are held. Safe to repeat, and to run in several processes at once.
 *
 * @throws the first failure. It does not stop the other periods, unless it is a lock timeout, because other sessions
 * queue behind the lock request.
 */
export async function expireEvents(expiry: Expiry): Promise<void> {
  const { db, store, events, cutoff, log, signal } = expiry;
  const failures: unknown[] = [];
  for (const period of await store.listExpired(cutoff)) {
    await expirePeriod(expiry, period).catch((error: unknown) => failures.push(error));
    if (signal.aborted) return;
    if (failures.some((error) => isLockTimeout(error))) break;
  }
  const before = BigInt(cutoff.getTime()) * 1_000n;
  const after = { occurredAt: EARLIEST_TIME, source: "", eventId: "" };
  const [oldest] = await transaction(db, (tx) => events.listKeys(tx, { after, before }, 1));
  await purgeFinished(db, { before: oldest?.occurredAt ?? before }, signal);
  await releaseHeld(db, signal);
  await forgetExpired(db, log, signal);
  if (failures.length > 0) throw failures[0];
}

// Late events can arrive until the period is removed. The first pass is long, the second catches up with what arrived
// during it, and so the last one, which stops storing, is short.
async function expirePeriod(expiry: Expiry, period: TimeSpan): Promise<void> {
  const { db, store, drop, signal } = expiry;
  const alone: Step = (work) => {
    signal.throwIfAborted();
    return transaction(db, work, { lockTimeoutMs: LOCK_TIMEOUT_MS });
  };
  const first = await pass(expiry, period, alone, undefined);
  const second = await pass(expiry, period, alone, first);
  let last: Progress | undefined;
  const settle = async (tx: Tx): Promise<void> => {
    last = await pass(expiry, period, (work) => work(tx), second);
  };
  await store.remove(period, { drop, settle }, signal);
  if (last === undefined) return;
  // The purge at the end of the run stops at the oldest event, which may be one that has just arrived late.
  const [from, before] = [new Date(period.from), BigInt(period.before) * 1_000n];
  await purgeFinished(db, { from, before, lastId: last.lastDelivery }, signal);
}

/** Records the offsets and holds the needed events of everything that was stored in a period since `since`. */
async function pass(
  { store, events, log }: Expiry,
  period: TimeSpan,
  step: Step,
  since: Progress | undefined,
): Promise<Progress> {
  const progress = await step(pauseStoring);
  for (const checkpoint of progress.checkpoints) {
    for (let range = storedSince(checkpoint, since, log); range.from < range.to;) {
      const rest = range;
      const found = await step(async (tx) => {
        const offsets = await store.listOffsets(tx, period, rest, STEP_EVENTS);
        await recordExpired(tx, rest, offsets);
        return offsets;
      });
      range = { ...rest, from: found.at(-1)?.to ?? rest.to };
    }
  }
  let next: DeliveryCursor | undefined =
    since === undefined
      ? fromTime(new Date(period.from).toISOString())
      : { by: "id", key: [since.lastDelivery] };
  while (next !== undefined) {
    const after: DeliveryCursor = next;
    const page = await step((tx) => findNeeded(tx, period, after));
    for (let rest = page.events; rest.length > 0;) {
      const keys = withinStep(rest);
      await step((tx) => holdEvents(tx, events, keys));
      rest = rest.slice(keys.length);
    }
    ({ next } = page);
  }
  return progress;
}

/** Waits for the batches that are being stored, and blocks new ones until the transaction ends. */
async function pauseStoring(tx: Tx): Promise<Progress> {
  await tx.query({ text: "lock table consumer.checkpoint in share mode" });
  const checkpoints = await tx.query<CheckpointRow>({
    text: `select topic, partition, log_since::text, concat_ws(' ', generation, log_since, group_id) as run, next_offset, high_water
      from consumer.checkpoint`,
  });
  const last = await tx.query<{ id: string }>({
    text: "select coalesce(max(id), 0) as id from delivery.delivery",
  });
  return { checkpoints: checkpoints.rows, lastDelivery: last.rows[0]!.id };
}

/** The offsets of a partition that may have been stored since `since`, or ever. */
function storedSince(now: CheckpointRow, since: Progress | undefined, log: LogStarts): PartitionRange {
  const { topic, partition, log_since: logSince } = now;
  const then = since?.checkpoints.find((each) => each.topic === topic && each.partition === partition);
  const start = (topic === log.topic ? log.starts.get(partition)?.start : undefined) ?? 0n;
  // A cleared checkpoint does not say how far its log was stored.
  const [from, to] =
    then?.run === now.run
      ? [then.next_offset ?? start, now.next_offset ?? 0]
      : [start, now.high_water ?? MAX_INT64];
  return { topic, partition, logSince, from: BigInt(from), to: BigInt(to) };
}

/** The earlier of a time and the database's clock. */
export async function atMostDatabaseTime(db: Database, time: Date): Promise<Date> {
  const { rows } = await db.pool.query<{ time: Date }>("select least($1::timestamptz, now()) as time", [
    time,
  ]);
  return rows[0]!.time;
}
