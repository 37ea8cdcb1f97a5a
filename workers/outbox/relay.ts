import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";

import { publicTextOf } from "#core/public-text.ts";
import { formatOutboxName } from "#core/outbox/name.ts";
import { BUCKETS, OUTBOX_CHANNEL } from "#core/outbox/tables-sql.ts";
import { isUndefinedObject } from "#postgres/db/errors.ts";
import { type Listener } from "#postgres/db/listener.ts";
import { deleteExpiredEntries, RETENTION_BATCH } from "#postgres/outbox/retention.ts";
import { peekOutbox, removeRelay, REPORT_INTERVAL_MS, reportRelay } from "#postgres/outbox/status.ts";
import { createBatchPacer } from "#runtime/batch-pacer.ts";
import { untilNextBeat } from "#runtime/heartbeat.ts";
import {
  createPeriodicTask,
  EVENT_BACK_OFF_MS,
  MAX_RETRY_WAIT_MS,
  type NextStep,
  repeat,
} from "#runtime/periodic.ts";
import { createWakeup } from "#runtime/wakeup.ts";

import { type RelayHistory } from "./history.ts";
import { type PassOptions, retryDelay, runPass } from "./pass.ts";
import { ADVANCE_INTERVAL_MS, createClaimPositions } from "./positions.ts";

/** Options for {@link createRelay}. Times are in milliseconds. */
export interface RelayOptions extends PassOptions {
  /** Of the outbox's database, or undefined to poll only. */
  readonly listener: Listener | undefined;
  /** Absent if the relay runs without a Weir. */
  readonly history?: RelayHistory;
  readonly workerId: string;
  /** The most entries in one claim. */
  readonly batchSize: number;
  readonly pollMs: number;
  /** How long published entries are kept. */
  readonly retentionMs: number;
}

/** Relays one outbox. Any number of relays can share an outbox. */
export interface Relay {
  /** Runs until the signal is aborted. Never rejects. */
  run(signal: AbortSignal): Promise<void>;
  /** What is wrong with the outbox, if anything. */
  readonly note: string | undefined;
}

/** How long a stopping relay waits for acknowledgements, so that a normal shutdown publishes no duplicates. */
const STOP_GRACE_MS = 2_000;
/** How long it waits for a database that does not respond. */
const STOP_TIMEOUT_MS = 4_000;
const RETENTION_INTERVAL_MS = 60_000;
/** How soon a relay looks again after it has found entries by polling, so that it keeps up with a steady stream. */
const BUSY_POLL_MS = 10;
/** A peek that takes longer has met many dead rows, which a pass avoids. So there are only passes for a while. */
const MAX_PEEK_MS = 250;
const PEEK_PAUSE_MS = 60_000;

/** Creates a relay, which connects when it runs. */
export function createRelay(options: RelayOptions): Relay {
  const { db, workerId, pollMs, retentionMs, telemetry, log } = options;
  const name = formatOutboxName(db.id);
  const wakeup = createWakeup();
  let note: string | undefined;
  let lastError: string | undefined;
  /** Whether the outbox is probably empty, so that a peek can replace the next pass. */
  let shouldPeek = false;
  /** Whether a notification has arrived since the last pass began. */
  let isNotified = false;
  let slowPeekAt = -Infinity;

  const report = createPeriodicTask(`Reporting to ${name}`, REPORT_INTERVAL_MS, log, async () => {
    try {
      await reportRelay(db, workerId, lastError);
    } catch (error) {
      if (isUndefinedObject((error as Error).cause)) await options.history?.noteUninstalled();
      throw error;
    }
    if (lastError === undefined) await options.history?.noteRelayed();
    return { waitMs: untilNextBeat(REPORT_INTERVAL_MS) };
  });
  const retention = createPeriodicTask(
    `Deleting published entries of ${name}`,
    Math.min(retentionMs, RETENTION_INTERVAL_MS),
    log,
    async () => (await deleteExpiredEntries(db, retentionMs)) === RETENTION_BATCH,
  );

  function setError(failure: Error | string | undefined): void {
    const error = failure instanceof Error ? failure.message : failure;
    if (error === lastError) return;
    if (error === undefined) log.info("Relaying works again", { outbox: db.id });
    else log.warn("Relaying failed and will be retried", { outbox: db.id, reason: error });
    lastError = error;
    note = failure && `${name} is not being relayed: ${publicTextOf(failure)}`;
    report.wake();
    if (error === undefined) retention.wake();
  }

  /** Returns when to look again, or true if a pass is needed. */
  async function peek(): Promise<NextStep> {
    const startedAt = performance.now();
    // The pass reports a failure.
    const found = await peekOutbox(db).catch(() => undefined);
    if (performance.now() - startedAt > MAX_PEEK_MS) slowPeekAt = startedAt;
    shouldPeek &&= found?.isEmpty === true && slowPeekAt !== startedAt;
    return !shouldPeek || (found?.notifies === true ? undefined : { waitMs: pollMs });
  }

  async function relay(signal: AbortSignal): Promise<void> {
    const giveUp = abortAfter(signal, STOP_GRACE_MS);
    // Each pass starts at the next bucket, so that a busy one cannot starve the others.
    let firstBucket = Math.floor(Math.random() * BUCKETS);
    let failures = 0;
    const positions = createClaimPositions();
    const pacer = createBatchPacer();
    const maxMs = Math.min(EVENT_BACK_OFF_MS, 5 * pollMs);
    const backOff = options.listener && { activity: options.listener, maxMs };
    await repeat({ name: `Relaying ${name}`, intervalMs: pollMs, signal, wakeup, backOff }, async () => {
      if (shouldPeek) return peek();
      const delayMs = pacer.delayAt(performance.now());
      if (delayMs > 0) await sleep(Math.ceil(delayMs));
      const wasNotified = isNotified;
      isNotified = false;
      firstBucket = (firstBucket + 1) % BUCKETS;
      const limit = failures === 0 ? options.batchSize : 1;
      const { claimed, published, hasMore, outage } = await runPass(
        options,
        { firstBucket, limit, positions },
        giveUp,
      ).catch((error: Error) => {
        positions.reset();
        return { claimed: 0, published: 0, hasMore: false, outage: error };
      });
      if (signal.aborted) return false;
      pacer.add(published);
      // A full batch would not grow by waiting.
      pacer.endAt(performance.now(), claimed < limit && (isNotified || hasMore));
      // An empty claim does not show that the log is back: another relay may hold the entries.
      const error =
        outage ?? (claimed === 0 && failures > 0 ? options.target.producer.unhealthyReason : undefined);
      if (error !== undefined && published === 0) {
        setError(error);
        telemetry.count("weir.outbox.pass.failures", { outbox: db.id });
        failures += 1;
        const waitMs = Math.min(retryDelay(options.retryDelayMs, failures), MAX_RETRY_WAIT_MS);
        // A notification must not shorten this wait.
        await sleep(waitMs, undefined, { signal }).catch(() => undefined);
        return true;
      }
      setError(undefined);
      failures = 0;
      // This wait ends at once and uses up the notification, which would otherwise cause an empty pass later.
      if (isNotified) return { waitMs: 0 };
      if (hasMore) return true;
      if (claimed > 0 && !wasNotified) return { waitMs: BUSY_POLL_MS };
      const isEmpty = positions.wasEmpty || (claimed > 0 && positions.fullPassInMs === Infinity);
      shouldPeek = isEmpty && performance.now() > slowPeekAt + PEEK_PAUSE_MS;
      // While events keep coming, the pass for one of them is the full pass.
      return { waitMs: Math.min(pollMs, Math.max(positions.fullPassInMs, ADVANCE_INTERVAL_MS)) };
    });
  }

  return {
    get note() {
      return note ?? report.error ?? retention.error;
    },
    async run(signal) {
      const listener = options.listener?.on(OUTBOX_CHANNEL, () => {
        shouldPeek = false;
        isNotified = true;
        wakeup.notify();
      });
      listener?.open();
      const finished = Promise.all([relay(signal), report.run(signal), retention.run(signal)]).then(() =>
        // If this fails, the report expires by itself.
        removeRelay(db, workerId).catch(() => undefined),
      );
      await Promise.race([finished, once(abortAfter(signal, STOP_TIMEOUT_MS), "abort")]);
      listener?.close();
    },
  };
}

/** Returns a signal that is aborted `delayMs` after the given one. */
function abortAfter(signal: AbortSignal, delayMs: number): AbortSignal {
  const later = new AbortController();
  signal.addEventListener("abort", () => setTimeout(() => later.abort(), delayMs).unref(), { once: true });
  return later.signal;
}
