import { setTimeout as sleep } from "node:timers/promises";

import { publicTextOf } from "#core/public-text.ts";
import { type DeadLetterIdentity, formatDeadLetterName } from "#core/dead-letters/name.ts";
import { type ReplayOptions } from "#event-log/dead-letters/replay.ts";
import { EventLogError } from "#event-log/errors.ts";
import { type Producer, type PublishResult } from "#event-log/log.ts";
import { backoff } from "#event-log/waiting.ts";
import { type ReplayedDeadLetter } from "#postgres/dead-letters/dead-letters.ts";
import {
  claimRedrive,
  hasRunningRedrive,
  keepRedrive,
  recordFailure,
  type Redrive,
  type RedriveCounts,
  type RedriveOutcome,
  type RedriveProgress,
  type RedriveState,
  releaseRedrive,
  renewRedrive,
  saveProgress,
  saveProgressIn,
} from "#postgres/dead-letters/redrives.ts";
import { lockUnreplayed } from "#postgres/dead-letters/locks.ts";
import { JOBS_CHANNEL } from "#postgres/db/jobs.ts";
import { transaction } from "#postgres/db/tx.ts";
import { type Logger } from "#runtime/log.ts";
import { MAX_RETRY_WAIT_MS, repeat, UPKEEP_BACK_OFF_MS } from "#runtime/periodic.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

import { type Chunk, chunksOf, type ChunkStep } from "./redrive-chunks.ts";
import { type Role } from "../role.ts";

/** Options for {@link createRedriveRole}. */
export interface RedriveRoleOptions extends ReplayOptions {
  /** Publishes to the events topic. */
  readonly producer: Pick<Producer, "publish">;
  /** The unique id of this worker process. */
  readonly name: string;
  readonly telemetry: Telemetry;
  readonly log: Logger;
  /** The lease duration, in milliseconds; 30 s by default. */
  readonly leaseMs?: number;
  /** How often to look for a redrive without a notification, in milliseconds; 5 s by default. */
  readonly pollMs?: number;
}

const LEASE_MS = 30_000;
const POLL_MS = 5_000;
/** The first retry delay for a failed chunk. It doubles up to the lease duration. */
const FIRST_WAIT_MS = 1_000;

/** Why a worker stopped running a redrive: its state changed, or the worker could not continue. */
type End = Exclude<RedriveState, "RUNNING"> | "fenced" | "failed" | "stopping";

/**
 * Runs the group's open redrive, if any. Each chunk is published and then saved with the cursor in one transaction, so
 * after a crash another worker resumes it and at most one chunk is published twice. A lease with an epoch keeps other
 * workers out. Records that the log rejects individually are counted and skipped. If the log is unavailable or accepts
 * nothing, the redrive waits.
 */
export function createRedriveRole(options: RedriveRoleOptions): Role {
  const { db, owner, name, producer, telemetry, log, leaseMs = LEASE_MS, pollMs = POLL_MS } = options;
  const wakeOn = { listener: db.listener, channel: JOBS_CHANNEL };
  let lastError: string | undefined;

  async function work(redrive: Redrive, signal: AbortSignal, noteProgress: () => void): Promise<void> {
    const logFields = { redrive: redrive.id, epoch: redrive.epoch };
    log.info("Running a redrive", { ...logFields, counts: redrive.counts });
    using _renewing = keepRedrive(db, redrive, leaseMs);
    const end = await runChunks(redrive, signal, noteProgress).catch(async (error: unknown) => {
      await recordFailure(db, redrive, error instanceof Error ? error.message : String(error)).catch(
        () => {},
      );
      throw error;
    });
    if (end === "PAUSED" || end === "stopping") await releaseRedrive(db, redrive);
    log.info("Stopped running a redrive", { ...logFields, end });
  }

  async function runChunks(redrive: Redrive, signal: AbortSignal, noteProgress: () => void): Promise<End> {
    const counts: Partial<Record<RedriveOutcome, number>> = { ...redrive.counts };
    let { cursor, failures } = redrive;
    let due = performance.now();
    const failing = (error: string, replayed: readonly ReplayedDeadLetter[] = []): RedriveProgress => {
      telemetry.count("weir.redrive.chunks", { outcome: "failed" });
      const waitMs = backoff(failures + 1, FIRST_WAIT_MS, Math.min(MAX_RETRY_WAIT_MS, leaseMs));
      log.warn("A redrive chunk failed and will be retried", {
        redrive: redrive.id,
        error,
        inMs: waitMs,
      });
      const failure = { error, waitMs };
      return { replayed, counts: tally(counts, replayed.length), cursor, isLast: false, failure, leaseMs };
    };
    /** Publishes and saves a chunk. Row locks keep concurrent replays from publishing the same dead letters. */
    const run = (chunk: Chunk): Promise<ChunkEnd> =>
      transaction(db, async (tx) => {
        const letters = chunk.steps.flatMap(({ action, letter }) => (action === "REPLAY" ? [letter] : []));
        const unreplayed = await lockUnreplayed(tx, letters);
        // While it read and waited for locks, the redrive may have been paused, or the lease lost.
        const wanted = await renewRedrive(db, redrive, leaseMs);
        if (wanted !== "RUNNING") return { end: wanted };
        const { replayed, rejected, failure } = await publishAll(producer, chunk, unreplayed);
        due += (replayed.length / redrive.maxPerSecond) * 1_000;
        if (failure !== undefined) {
          await saveProgressIn(tx, redrive, failing(failure, replayed));
          return { end: "failed" };
        }
        for (const [letter, reason] of rejected) {
          const logFields = { redrive: redrive.id, name: formatDeadLetterName(letter), reason };
          log.warn("The event log rejected the record of a dead letter; the redrive skips it", logFields);
        }
        // Do not count dead letters that another replay published in the meantime.
        const own = chunk.steps.filter(({ action, letter }) => action !== "REPLAY" || unreplayed.has(letter));
        const outcomes = own.map((step) => outcomeOf(step, rejected));
        const state = await saveProgressIn(tx, redrive, {
          replayed,
          counts: addTo(counts, outcomes),
          cursor: chunk.cursor,
          isLast: chunk.isLast,
          failure: undefined,
          leaseMs,
        });
        return state === "fenced" ? { end: state } : { state, outcomes };
      });
    const chunks = chunksOf(options, redrive);
    let prefetched: Promise<IteratorResult<Chunk>> | undefined;
    try {
      prefetched = chunks.next();
      for (;;) {
        const { value: chunk, done } = await prefetched;
        if (done === true) return "COMPLETED";
        // Prefetch the next chunk while this one is published.
        prefetched = chunks.next();
        prefetched.catch(() => undefined);
        const waitMs = Math.max(0, due - performance.now());
        await sleep(waitMs, undefined, { signal }).catch(() => undefined);
        if (signal.aborted) return "stopping";
        due = Math.max(due, performance.now());
        const ran = await run(chunk);
        if ("end" in ran) {
          if (ran.end === "fenced") telemetry.count("weir.redrive.chunks", { outcome: "fenced" });
          return ran.end;
        }
        telemetry.count("weir.redrive.chunks", { outcome: "done" });
        countLetters(telemetry, ran.outcomes);
        cursor = chunk.cursor;
        failures = 0;
        noteProgress();
        if (ran.state !== "RUNNING") return ran.state;
      }
    } catch (error) {
      if (!(error instanceof EventLogError)) throw error;
      await saveProgress(db, redrive, failing(`Could not read a dead letter: ${error.message}`));
      return "failed";
    } finally {
      await prefetched?.catch(() => undefined);
    }
  }

  return {
    name: "redrive",
    ready: Promise.resolve(),
    dependencies: ["event_log", "postgresql"],
    get unhealthyReason() {
      return lastError;
    },
    // Every failure is retried.
    failed: false,
    async run(signal) {
      const backOff = { activity: db.listener, maxMs: UPKEEP_BACK_OFF_MS };
      await repeat(
        { name: "Running redrives", intervalMs: pollMs, signal, wakeOn, backOff },
        async (noteProgress) => {
          try {
            const redrive = await claimRedrive(db, { group: owner.group, owner: name, leaseMs });
            lastError = undefined;
            if (redrive !== undefined) await work(redrive, signal, noteProgress);
            // Nothing announces the death of the worker that runs one.
            else if (!(await hasRunningRedrive(db, owner.group))) return undefined;
          } catch (error) {
            lastError = publicTextOf(error);
            log.warn("Cannot run redrives; retrying", { error, inMs: pollMs });
          }
          return { waitMs: pollMs };
        },
      );
    },
  };
}

/** The redrive's state and the outcomes of a finished chunk, or why the chunk was not finished. */
type ChunkEnd =
  | { readonly state: RedriveState; readonly outcomes: readonly RedriveOutcome[] }
  | { readonly end: End };

/** The result of publishing a chunk. */
interface Published {
  readonly replayed: readonly ReplayedDeadLetter[];
  /** Records that the log rejected individually, with the reasons. */
  readonly rejected: ReadonlyMap<DeadLetterIdentity, string>;
  /** Why the chunk must be retried. */
  readonly failure: string | undefined;
}

/**
 * Publishes the chunk's unreplayed records concurrently and in order. After a failure that is not specific to one
 * record, unsent records are cancelled, so that a retry preserves the order.
 */
async function publishAll(
  producer: Pick<Producer, "publish">,
  { steps }: Chunk,
  unreplayed: ReadonlySet<DeadLetterIdentity>,
): Promise<Published> {
  const cancel = new AbortController();
  let failure: string | undefined;
  const publish = async ({ letter, record }: ReplayStep): Promise<PublishResult> => {
    const result = await producer.publish(record, cancel.signal);
    if (result.outcome === "acknowledged" || isRecordRejection(result) || failure !== undefined)
      return result;
    const what =
      result.outcome === "refused" ? "The event log did not accept" : "The event log did not acknowledge";
    failure = `${what} the record of ${formatDeadLetterName(letter)}: ${result.detail}`;
    cancel.abort();
    return result;
  };
  const sent = steps.flatMap((step) =>
    step.action === "REPLAY" && unreplayed.has(step.letter) ? [{ step, published: publish(step) }] : [],
  );
  const replayed: ReplayedDeadLetter[] = [];
  const rejected = new Map<DeadLetterIdentity, string>();
  for (const { step, published } of sent) {
    const result = await published;
    const { letter, attempt } = step;
    if (result.outcome === "acknowledged")
      replayed.push({ deadLetter: letter, attempt, position: result.position });
    else if (isRecordRejection(result)) rejected.set(letter, result.detail);
  }
  return { replayed, rejected, failure };
}

type ReplayStep = Extract<ChunkStep, { readonly action: "REPLAY" }>;

function isRecordRejection(result: PublishResult): boolean {
  return result.outcome === "refused" && result.isRecordSpecific;
}

function outcomeOf({ action, letter }: ChunkStep, rejected: Published["rejected"]): RedriveOutcome {
  if (action !== "REPLAY") return action;
  return rejected.has(letter) ? "REFUSED" : "REPLAYED";
}

/** Adds the outcomes to `counts` in place. */
function addTo(
  counts: Partial<Record<RedriveOutcome, number>>,
  outcomes: readonly RedriveOutcome[],
): RedriveCounts {
  for (const outcome of outcomes) counts[outcome] = (counts[outcome] ?? 0) + 1;
  return counts;
}

/** Counts the records that a failed chunk did publish, because its retry leaves them out. */
function tally(counts: RedriveCounts, replayed: number): RedriveCounts {
  return replayed === 0 ? counts : { ...counts, REPLAYED: (counts.REPLAYED ?? 0) + replayed };
}

const OUTCOMES = {
  REPLAYED: "replayed",
  UNDECODABLE: "undecodable",
  FOREIGN_TOPIC: "foreign_topic",
  BUDGET_EXHAUSTED: "budget_exhausted",
  TOO_LARGE: "too_large",
  REFUSED: "refused",
} as const;

function countLetters(telemetry: Telemetry, outcomes: readonly RedriveOutcome[]): void {
  for (const [outcome, own] of Map.groupBy(outcomes, (each) => each))
    telemetry.count("weir.redrive.letters", { outcome: OUTCOMES[outcome] }, own.length);
}
