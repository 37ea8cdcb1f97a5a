import { type DeadLetterWriter } from "#kafka/dead-letters/writer.ts";
import { type ConsumerHandler, type LogRange, type TopicPartition } from "#kafka/ports.ts";
import { type Claim, REJECTED_LOG, setLogId, takeOver } from "#postgres/persist/claims.ts";
import { skipRange } from "#postgres/persist/commit.ts";
import { type Database } from "#postgres/db/pool.ts";
import { createProgressHints } from "#postgres/log/progress-hints.ts";
import { type Logger } from "#runtime/log.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

import { createBatchStore, keyOf } from "./batch-store.ts";
import { FencedError } from "./fenced.ts";
import { describeFailed, type FailedPartition } from "./failed-partitions.ts";
import { createFindStart } from "./starting-offset.ts";

/** What storing the events topic needs. */
export interface PersistOptions {
  readonly db: Database;
  readonly setAside: DeadLetterWriter;
  /** The consumer group. */
  readonly group: string;
  /** Who takes partitions over, for people to read: a host and a process. */
  readonly owner: string;
  readonly telemetry: Telemetry;
  readonly log: Logger;
}

/** How far a partition of this member has come. */
export type Progress = TopicPartition & {
  /** What is below it is accounted for; undefined where that is not known. */
  readonly nextOffset: bigint | undefined;
} & (
    | { readonly state: "assigned" }
    /** It is tried again by itself. */
    | { readonly state: "stopped" }
    /** Nothing is read until a person has put the checkpoint right. */
    | { readonly state: "failed"; readonly failure: FailedPartition }
  );

/** Work for a partition that is under way. */
export interface InFlight extends TopicPartition {
  /** The offset from which records wait for it; undefined: the partition is being taken over. */
  readonly from: bigint | undefined;
  /** When it began, in milliseconds since 1970. */
  readonly since: number;
}

/** The effects of consuming the events topic. */
export interface Persist extends ConsumerHandler {
  /** What PostgreSQL, or the dead-letter topic, is being waited for, with all tries of it. */
  readonly inFlight: readonly InFlight[];
  /** Every partition that is this member's now. */
  readonly progress: readonly Progress[];
  /** How often it was given a partition since the process began. */
  readonly takeOvers: number;
  /** That of the partition that was taken over last; 0 before the first. */
  readonly generation: bigint;
  /** How many records were stored, or set aside, since the process began. */
  readonly stored: bigint;
}

/**
 * Stores what is on the log: each batch becomes rows and a checkpoint in one transaction, and only then is its offset
 * committed (design § 2.4 to 2.7). A partition's claim is first taken over in the database, so that a former owner can
 * write no more. Whoever waits for what is stored is given a hint after each transaction.
 */
export function createPersist(options: PersistOptions): Persist {
  const { db, group, owner, telemetry, log } = options;
  const hints = createProgressHints(db, log);
  const store = createBatchStore({ ...options, hints });
  const findStart = createFindStart();
  const claims = new Map<string, Claim>();
  const progress = new Map<string, Progress>();
  const inFlight = new Map<string, InFlight>();
  /** Whether topics have ids, as far as is known. */
  let hasIds = true;
  let takeOvers = 0;
  let generation = 0n;
  let stored = 0n;

  async function trackInFlight<T>(
    { topic, partition }: TopicPartition,
    from: bigint | undefined,
    work: () => Promise<T>,
  ): Promise<T> {
    const key = keyOf({ topic, partition });
    inFlight.set(key, { topic, partition, from, since: Date.now() });
    try {
      return await work();
    } finally {
      inFlight.delete(key);
    }
  }

  /**
   * Moves the checkpoint past what is not read, and counts what of it this database knows nothing of: after a restart of the group, or
   * with its checkpoints cleared, that need not be all of it.
   */
  async function skipGap(claim: Claim, range: LogRange, start: bigint, gap: bigint): Promise<void> {
    const { topic, partition, nextOffset: checkpoint } = claim;
    const { start: logStart, committed } = range;
    const kind = start > logStart ? "ELSEWHERE" : "LOST";
    const records = await skipRange(db, claim, { from: start - gap, to: start, kind });
    if (records === undefined) throw new FencedError(claim);
    hints.passed(partition, start);
    if (records === 0n) return;
    const what =
      kind === "ELSEWHERE"
        ? `This database has no checkpoint, and Kafka says that the group has read on: the records before it may be in another database. To store them here too: npx weir consumers restart ${group} --to earliest`
        : "Records left the log before they were stored: they are lost to the store";
    log.error(what, { topic, partition, records, checkpoint, committed, logStart });
    telemetry.count("weir.persist.gaps", { topic }, Number(records));
    telemetry.count("weir.persist.skipped", { kind }, Number(records));
  }

  function warnOfNoIds(topic: string): void {
    if (!hasIds) return;
    hasIds = false;
    log.warn(
      "The brokers give topics no ids (Kafka before 2.8): where this one is made anew, that is seen only while its log is shorter than before",
      { topic },
    );
  }

  async function saveLogId(claim: Claim, logId: string): Promise<Claim> {
    const updated = await setLogId(db, claim, logId);
    if (updated === undefined) throw new FencedError(claim);
    return updated;
  }

  /** Does what moves the checkpoint of a partition, and notes where it came to. */
  async function advance(
    { topic, partition }: TopicPartition,
    work: (claim: Claim, from: bigint) => Promise<bigint>,
  ): Promise<void> {
    const key = keyOf({ topic, partition });
    const claim = claims.get(key);
    const from = progress.get(key)?.nextOffset;
    if (claim === undefined || from === undefined) throw new Error(`${key} was not taken over`);
    try {
      const nextOffset = await trackInFlight(claim, from, () => work(claim, from));
      if (claims.get(key) === claim) claims.set(key, { ...claim, nextOffset });
      progress.set(key, { topic, partition, state: "assigned", nextOffset });
    } catch (error) {
      // It is taken over anew before anything else of it is read.
      claims.delete(key);
      progress.set(key, { topic, partition, state: "stopped", nextOffset: progress.get(key)?.nextOffset });
      throw error;
    }
  }

  return {
    get progress() {
      return [...progress.values()];
    },
    get inFlight() {
      return [...inFlight.values()];
    },
    get takeOvers() {
      return takeOvers;
    },
    get generation() {
      return generation;
    },
    get stored() {
      return stored;
    },

    async assigned({ topic, partition }, range) {
      const key = keyOf({ topic, partition });
      takeOvers += 1;
      claims.delete(key);
      // One that failed is so until it is seen to be well: it is looked at again and again.
      const isFailed = progress.get(key)?.state === "failed";
      const stopAt = (nextOffset: bigint | undefined): void => {
        if (!isFailed) progress.set(key, { topic, partition, state: "stopped", nextOffset });
      };
      stopAt(progress.get(key)?.nextOffset);
      let claim = await trackInFlight({ topic, partition }, undefined, () =>
        takeOver(db, { group, topic, partition, owner }),
      );
      generation = claim.generation;
      stopAt(claim.nextOffset);
      const start = findStart(claim, range);
      if (start.outcome === "suspect") {
        throw new Error(
          `${key} was to be read from ${start.offset}, beyond the log's end ${range.end}: looking once more`,
        );
      }
      if (start.outcome === "failed") {
        const failure: FailedPartition = {
          group,
          topic,
          partition,
          offset: start.offset,
          by: claim.nextOffset === undefined ? "committed" : "checkpoint",
          why: start.why,
          logStart: range.start,
          logEnd: range.end,
        };
        progress.set(key, { topic, partition, state: "failed", failure, nextOffset: claim.nextOffset });
        // For whoever takes it over next, when the log may have grown past the checkpoint.
        if (start.why === "BEYOND_END" && claim.logId !== REJECTED_LOG) await saveLogId(claim, REJECTED_LOG);
        log.error("A partition failed: its checkpoint is not of its log", {
          topic,
          partition,
          checkpoint: claim.nextOffset,
          committed: range.committed,
          logEnd: range.end,
          why: start.why,
        });
        throw new Error(describeFailed([failure]));
      }
      if (range.topicId === undefined) warnOfNoIds(topic);
      else if (claim.logId !== range.topicId) claim = await saveLogId(claim, range.topicId);
      if (start.gap > 0n) await skipGap(claim, range, start.offset, start.gap);
      claims.set(key, start.gap > 0n ? { ...claim, nextOffset: start.offset } : claim);
      progress.set(key, { topic, partition, state: "assigned", nextOffset: start.offset });
      return start.offset;
    },

    async records(where, records, signal) {
      await advance(where, (claim, from) => store.store(claim, from, records, signal));
      stored += BigInt(records.length);
    },

    skipped: (where, nextOffset) =>
      advance(where, async (claim, from) => {
        await store.skipEmptyRange(claim, { from, to: nextOffset });
        return nextOffset;
      }),

    revoked(partition) {
      claims.delete(keyOf(partition));
      progress.delete(keyOf(partition));
      store.release(partition);
    },
  };
}
