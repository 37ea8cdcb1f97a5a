import { type ShortRetention } from "#core/retention/rule.ts";
import { type PartitionRange } from "#core/store/log.ts";
import { type ExpiredPeriod, type Removal, type StoreMaintenance } from "#core/store/maintenance.ts";
import { type TimeSpan } from "#core/store/periods.ts";
import { withinStep } from "#core/store/steps.ts";
import { type EventWriter } from "#core/store/writer.ts";
import { isLockTimeout } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";
import { type LogStarts } from "#postgres/log/positions.ts";
import { type DeliveryCursor, findNeeded, fromTime, purgeFinished } from "#postgres/retention/deliveries.ts";
import { forgetExpired, recordExpired } from "#postgres/retention/expired-ranges.ts";
import { recordExpiredTime } from "#postgres/retention/expired-times.ts";
import { keepEvents, pruneKeptEvents } from "#postgres/retention/kept-events.ts";
import { type PartitionProgress, pauseStoring, type StoringProgress } from "#postgres/retention/storing.ts";

/** The parameters of {@link expireEvents}. */
export interface Expiry {
  readonly db: Database;
  readonly store: StoreMaintenance<Tx>;
  readonly events: Pick<EventWriter<Tx>, "fetch" | "listKeys">;
  /** Periods that end at or before this time are removed. */
  readonly cutoff: Date;
  /** Says whether an expired period must stay for now. Default: none must. */
  readonly mustWait?: (period: ExpiredPeriod) => Promise<boolean>;
  /** Earlier offsets cannot be audited or read again, so they are not recorded. */
  readonly log: LogStarts;
  readonly signal: AbortSignal;
}

/** One reading of a period, which saves what must outlive its events. */
interface Pass {
  readonly period: ExpiredPeriod;
  /** Where the previous pass ended. Without it, this one reads everything. */
  readonly since?: StoringProgress;
  /** No event of the period was stored since then, though one may have a new delivery. */
  readonly isCaughtUp?: boolean;
  /** Runs one step, in a transaction of its own or in that of the removal. */
  readonly step: <T>(work: (tx: Tx) => Promise<T>) => Promise<T>;
}

const STEP_EVENTS = 20_000;
const LOCK_TIMEOUT_MS = 5_000;
const MAX_INT64 = 2n ** 63n - 1n;
/** Before any event, in microseconds since 1970. */
const EARLIEST_TIME = -MAX_INT64;

/**
 * Removes the expired periods from any event store. Before each goes, its offsets are recorded and the events that
 * deliveries still need are kept. Safe to repeat, and to run in several processes at once.
 *
 * @param drop also frees their space.
 * @throws the first failure. It does not stop the other periods, unless it is a lock timeout, because other sessions
 * queue behind the lock request.
 */
export async function expireEvents(expiry: Expiry, drop: boolean): Promise<void> {
  const { db, store, cutoff, signal } = expiry;
  const expire = async (period: TimeSpan): Promise<void> => {
    const last = await expirePeriod(expiry, period, (saving) =>
      store.remove(period, { ...saving, drop }, signal),
    );
    if (last === undefined) return;
    // purgeBeforeOldest stops at the oldest event, which may be one that has just arrived late.
    const from = new Date(period.from);
    const before = BigInt(period.before) * 1_000n;
    await purgeFinished(db, { from, before, lastId: last.lastDelivery }, signal);
  };
  await expireEach(expiry, await store.listExpired(cutoff), expire, () => purgeBeforeOldest(expiry));
}

/** Like {@link expireEvents}, for the short parts that a rule covers. */
export async function expireShortEvents(expiry: Expiry, rule: ShortRetention, now: Date): Promise<void> {
  const {
    store: { short },
    cutoff,
    signal,
  } = expiry;
  await expireEach(
    expiry,
    await short.listExpired(rule, now),
    (period) => expirePeriod(expiry, period, (saving) => short.remove(period, saving, signal)),
    () => short.cleanUp(rule.sources, cutoff, signal),
  );
}

/** Expires each period and cleans up. Then it deletes the kept events and expired offsets that nothing needs any more. */
async function expireEach<Period>(
  { db, log, signal }: Expiry,
  periods: readonly Period[],
  expire: (period: Period) => Promise<unknown>,
  cleanUp: () => Promise<void>,
): Promise<void> {
  const failures: unknown[] = [];
  for (const period of periods) {
    await expire(period).catch((error: unknown) => failures.push(error));
    if (signal.aborted) return;
    if (failures.some((error) => isLockTimeout(error))) break;
  }
  await cleanUp();
  await pruneKeptEvents(db, signal);
  await forgetExpired(db, log, signal);
  if (failures.length > 0) throw failures[0];
}

/**
 * Returns the progress that the last pass has covered. Returns undefined if the period must wait, or if another process
 * has removed it.
 *
 * Late events can arrive until the period is removed. The first pass is long, the second catches up with what arrived
 * during it, and so the last one, which stops storing, is short.
 */
async function expirePeriod(
  expiry: Expiry,
  period: ExpiredPeriod,
  remove: (saving: Omit<Removal<Tx>, "drop">) => Promise<void>,
): Promise<StoringProgress | undefined> {
  const { db, mustWait, signal } = expiry;
  if (await mustWait?.(period)) return undefined;
  const step: Pass["step"] = (work) => {
    signal.throwIfAborted();
    return transaction(db, work, { lockTimeoutMs: LOCK_TIMEOUT_MS });
  };
  let since = await runPass(expiry, { period, step });
  const catchUp = async (): Promise<void> => void (since = await runPass(expiry, { period, step, since }));
  await catchUp();
  if (await mustWait?.(period)) return undefined;
  let last: StoringProgress | undefined;
  const preserve = async (tx: Tx, isCaughtUp = false): Promise<void> => {
    last = await runPass(expiry, { period, step: (work) => work(tx), since, isCaughtUp });
  };
  await remove({ preserve, catchUp });
  return last;
}

/** Returns the progress that the pass has covered. */
async function runPass(expiry: Expiry, pass: Pass): Promise<StoringProgress> {
  const progress = await pass.step(pauseStoring);
  for (const partition of pass.isCaughtUp ? [] : progress.partitions)
    await recordOffsets(expiry, pass, storedSince(partition, pass.since, expiry.log));
  // The store itself records what the short retention removes.
  if (!pass.isCaughtUp && pass.period.sources === undefined) await recordIfNotEmpty(expiry, pass);
  await keepNeededEvents(expiry, pass);
  return progress;
}

/** Records the end of the period if it has events, so that aggregations can say what they lack. */
async function recordIfNotEmpty({ events }: Expiry, { period, step }: Pass): Promise<void> {
  // No event has an empty source, so this key is before all those at the start of the period.
  const after = { occurredAt: BigInt(period.from) * 1_000n, source: "", eventId: "" };
  await step(async (tx) => {
    const [first] = await events.listKeys(tx, { after, before: BigInt(period.before) * 1_000n }, 1);
    if (first !== undefined) await recordExpiredTime(tx, period.before, true);
  });
}

/** The offsets of a partition that may have been stored since `since`, or ever. */
function storedSince(
  now: PartitionProgress,
  since: StoringProgress | undefined,
  log: LogStarts,
): PartitionRange {
  const { topic, partition, logSince } = now;
  const then = since?.partitions.find((each) => each.topic === topic && each.partition === partition);
  const start = (topic === log.topic ? log.starts.get(partition)?.start : undefined) ?? 0n;
  // A cleared checkpoint does not say how far its log was stored.
  const [from, to] =
    then?.run === now.run
      ? [then.nextOffset ?? start, now.nextOffset ?? 0]
      : [start, now.highWater ?? MAX_INT64];
  return { topic, partition, logSince, from: BigInt(from), to: BigInt(to) };
}

/** Records which offsets of a range have the period's events. */
async function recordOffsets(
  { store }: Expiry,
  { period, step }: Pass,
  range: PartitionRange,
): Promise<void> {
  for (let { from } = range; from < range.to;) {
    const rest = { ...range, from };
    from = await step(async (tx) => {
      const offsets = await store.listOffsets(tx, period, rest, STEP_EVENTS);
      await recordExpired(tx, range, offsets);
      return offsets.at(-1)?.to ?? range.to;
    });
  }
}

/** Keeps the period's events whose deliveries are unfinished or have failed. */
async function keepNeededEvents({ events }: Expiry, { period, since, step }: Pass): Promise<void> {
  let cursor: DeliveryCursor | undefined =
    since === undefined ? fromTime(period.from) : { by: "id", key: [since.lastDelivery] };
  while (cursor !== undefined) {
    const after: DeliveryCursor = cursor;
    const page = await step((tx) => findNeeded(tx, period, after));
    for (let rest = page.events; rest.length > 0;) {
      const keys = withinStep(rest);
      await step((tx) => keepEvents(tx, events, keys));
      rest = rest.slice(keys.length);
    }
    cursor = page.next;
  }
}

/** Deletes the finished deliveries from before the oldest event. */
async function purgeBeforeOldest({ db, events, cutoff, signal }: Expiry): Promise<void> {
  const before = BigInt(cutoff.getTime()) * 1_000n;
  const after = { occurredAt: EARLIEST_TIME, source: "", eventId: "" };
  const [oldest] = await transaction(db, (tx) => events.listKeys(tx, { after, before }, 1));
  await purgeFinished(db, { before: oldest?.occurredAt ?? before }, signal);
}
