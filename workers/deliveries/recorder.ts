import { classify } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";
import {
  type DispatchReport,
  recordDispatches,
  type RecordOptions,
} from "#postgres/deliveries/push/dispatch.ts";
import { type Logger } from "#runtime/log.ts";
import { type PeriodicTask } from "#runtime/periodic.ts";

import { reactToHealth } from "../notices/failures.ts";
import { createBatchTask } from "./batch-task.ts";
import { type Dispatcher } from "./dispatcher.ts";
import { takeFirst } from "./take-first.ts";

/** Records what the dispatchers report, many in each transaction, and so renews or gives up their leases. */
export interface Recorder {
  readonly tasks: readonly PeriodicTask[];
  /** An urgent request joins the next transaction. The others collect for a moment. */
  record(dispatcher: Dispatcher, isUrgent: boolean): void;
}

interface Entry {
  readonly dispatcher: Dispatcher;
  readonly report: DispatchReport;
}

const COLLECT_MS = 250;
/**
 * Replaces COLLECT_MS while outcomes arrive steadily, but fewer than TRICKLE_COUNT at a time, because a small
 * transaction costs nearly as much as a large one. The price is that a crash repeats the requests of this much time.
 */
const TRICKLE_COLLECT_MS = 500;
const TRICKLE_COUNT = 100;
/** Collecting ends early after this many calls of `record`. A dispatcher calls it once for each outcome. */
const COLLECT_COUNT = 500;
const MAX_UPDATES = 2_000;
const MAX_QUEUES = 1_000;

export function createRecorder(db: Database, options: Omit<RecordOptions, "wait">, log: Logger): Recorder {
  const waiting = new Set<Dispatcher>();
  // A queue that stays locked, or whose report fails, gets a transaction of its own, so that it holds up no other.
  const troubled = new Set<Dispatcher>();
  const skippedOnce = new WeakSet<Dispatcher>();
  let collecting: NodeJS.Timeout | undefined;
  let collected = 0;
  /** Collecting that starts before this time closely follows a small batch, and so lasts TRICKLE_COLLECT_MS. */
  let trickleUntil = -Infinity;

  /** Returns the current revision of each subscription that it recorded, by key. */
  function write(reports: readonly DispatchReport[], wait: boolean): Promise<ReadonlyMap<number, number>> {
    return transaction(db, async (tx) => {
      const revisions = new Map<number, number>();
      for (const recorded of await recordDispatches(tx, reports, { ...options, wait }))
        revisions.set(recorded.subscription.key, await reactToHealth(tx, recorded));
      return revisions;
    });
  }

  /** Returns the dispatchers whose queue was locked or whose lease is lost. */
  async function commit(entries: readonly Entry[], wait: boolean): Promise<readonly Dispatcher[]> {
    const startedAt = performance.now();
    const reports = entries.map(({ report }) => report);
    const revisions = await write(reports, wait).catch((error: unknown) => {
      const retryIn = wait || classify(error) !== "unavailable" ? troubled : waiting;
      for (const { dispatcher, report } of entries) {
        dispatcher.endRecord(report, false);
        // The lease runs out by itself, so a stopping worker need not wait for the database.
        if (report.release && report.updates.length === 0) dispatcher.close();
        else retryIn.add(dispatcher);
      }
      alone.wake();
      throw error;
    });
    return entries.flatMap(({ dispatcher, report }) => {
      const revision = revisions.get(report.lease.id);
      dispatcher.endRecord(report, revision !== undefined);
      if (revision === undefined) return dispatcher;
      dispatcher.confirm(startedAt, { isRenewed: true, revision });
      skippedOnce.delete(dispatcher);
      return [];
    });
  }

  const together = createBatchTask("Recording delivery attempts", log, async () => {
    clearTimeout(collecting);
    [collecting, collected] = [undefined, 0];
    const entries: Entry[] = [];
    let room = MAX_UPDATES;
    for (const dispatcher of waiting) {
      if (room <= 0 || entries.length === MAX_QUEUES) break;
      waiting.delete(dispatcher);
      const report = troubled.has(dispatcher) ? undefined : dispatcher.beginRecord(room);
      if (report === undefined) continue;
      entries.push({ dispatcher, report });
      room -= report.updates.length;
    }
    if (entries.length === 0) return false;
    const isFull = room <= 0 || waiting.size > 0;
    const skipped = await commit(entries, false);
    for (const dispatcher of skipped) {
      (skippedOnce.has(dispatcher) ? troubled : waiting).add(dispatcher);
      skippedOnce.add(dispatcher);
    }
    if (troubled.size > 0) alone.wake();
    return isFull || skipped.length > 0;
  });

  const alone = createBatchTask("Recording the delivery attempts of one webhook", log, async () => {
    for (const dispatcher of takeFirst(troubled, 1)) {
      const report = dispatcher.beginRecord(MAX_UPDATES);
      if (report !== undefined) for (const lost of await commit([{ dispatcher, report }], true)) lost.close();
    }
    return troubled.size > 0;
  });

  function startCollecting(): NodeJS.Timeout {
    const waitMs = performance.now() < trickleUntil ? TRICKLE_COLLECT_MS : COLLECT_MS;
    return setTimeout(() => {
      if (collected < TRICKLE_COUNT) trickleUntil = performance.now() + COLLECT_MS;
      together.wake();
    }, waitMs);
  }

  return {
    tasks: [together, alone],
    record(dispatcher, isUrgent) {
      waiting.add(dispatcher);
      collected += 1;
      if (isUrgent || collected >= COLLECT_COUNT) together.wake();
      else collecting ??= startCollecting();
    },
  };
}
