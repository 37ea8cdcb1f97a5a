import { setTimeout as sleep } from "node:timers/promises";

import { DEAD_LETTER_REASONS, type DeadLetterReason } from "#core/dead-letters/dead-letter.ts";
import { type StoredEvent } from "#core/event.ts";
import { type Violation } from "#core/reason.ts";
import { recordSize } from "#core/record-size.ts";
import { type EventWriter } from "#core/store/writer.ts";
import { type DeadLetterReceipt, type DeadLetterWriter } from "#event-log/dead-letters/writer.ts";
import { type ReceivedRecord, type TopicPartition } from "#event-log/log.ts";
import { decodeRecord } from "#event-log/record.ts";
import { type DeadLetteredRecord } from "#postgres/dead-letters/insert.ts";
import { type Claim } from "#postgres/consumers/claims.ts";
import { NewConflictsError, type PersistResult } from "#postgres/persist/commit.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type LocalReceivers } from "#postgres/deliveries/fan-out.ts";
import { createBatchWriter } from "#postgres/persist/batch-writer.ts";
import { createListCheck } from "#postgres/erasures/list.ts";
import { type ProgressHints } from "#postgres/log/progress-hints.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { type Logger } from "#runtime/log.ts";
import { type Telemetry } from "#runtime/telemetry.ts";
import { type Tracer } from "#runtime/telemetry/tracing.ts";

import { createConflictCheck, describeConflict } from "./conflicts.ts";
import { startEventSpans } from "./event-spans.ts";
import { FencedError } from "./fenced.ts";
import { type Rejected, toIndexEntry } from "./index-entry.ts";
import { halve, type Item, type Part } from "./parts.ts";

/** Options for {@link createBatchStore}. */
export interface BatchStoreOptions extends LocalReceivers {
  readonly db: Database;
  readonly store: EventWriter<Tx>;
  readonly writeDeadLetter: DeadLetterWriter;
  /** Makes room in the store for a batch's events before they are stored. */
  readonly prepare?: (events: readonly StoredEvent[]) => Promise<void>;
  /** Notified whenever a checkpoint advances. */
  readonly hints: ProgressHints;
  readonly telemetry: Telemetry;
  readonly tracer?: Tracer | undefined;
  readonly log: Logger;
}

/** The outcome of a transaction, and how many of its conflicts became dead letters. */
interface Persisted {
  readonly result: PersistResult;
  readonly conflictLetters: number;
}

/**
 * Dead letters that were published but are not covered by a checkpoint yet, by offset. Record contents are not kept.
 */
interface PendingDeadLetters {
  /** The claim under which they were last used. */
  readonly claim: Claim;
  readonly letters: Map<bigint, DeadLetterReceipt & Pick<Rejected, "reason">>;
}

/** How much one partition publishes at a time, because all partitions share the producer's queue. */
const MAX_PUBLISHING = { records: 100, bytes: 1024 * 1024 };
/** Per transaction. */
const MAX_ATTEMPTS = 3;
const RETRY_DELAY_MS = 200;

/** What the caller knows about a range, besides its records. */
export type Extent = Omit<Part, "items" | "deadLetters" | "spans">;

/** Stores offset ranges of claimed partitions. */
export interface BatchStore {
  /**
   * Stores the records of a range, and moves the checkpoint to its end. By then each offset
   * is an event row, a duplicate, a dead letter or a skip. Dead letters are durable before the checkpoint passes them.
   *
   * Rejects with FencedError if another member took the partition over, and with the underlying error if the database
   * or the dead-letter topic is unavailable. The same records can then be passed again without being dead-lettered
   * twice.
   */
  storeRecords(
    claim: Claim,
    extent: Extent,
    records: readonly ReceivedRecord[],
    signal: AbortSignal,
  ): Promise<void>;
  /** Like `storeRecords`, for a range in which the log has no records. */
  skipEmptyRange(claim: Claim, extent: Extent): Promise<void>;
  /** Forgets a revoked partition. */
  release(partition: TopicPartition): void;
}

/** See {@link BatchStore}. docs/internals/walkthroughs/publish.md follows one batch through its steps. */
export function createBatchStore({
  db,
  store,
  scheduler,
  pulls,
  writeDeadLetter,
  prepare,
  hints,
  telemetry,
  tracer,
  log,
}: BatchStoreOptions): BatchStore {
  const writer = createBatchWriter(db, store, { scheduler, pulls });
  const applyErasures = createListCheck(db);
  const needDeadLetters = createConflictCheck(applyErasures);
  const pending = new Map<string, PendingDeadLetters>();

  function pendingDeadLetters(claim: Claim): PendingDeadLetters["letters"] {
    const key = keyOf(claim);
    const last = pending.get(key);
    // Pending dead letters cannot be reused if another worker owned the partition in between (compaction keeps its
    // later copies), or if the log has changed.
    const isOurs =
      last !== undefined && claim.epoch <= last.claim.epoch + 1n && claim.logSince === last.claim.logSince;
    const letters: PendingDeadLetters["letters"] = isOurs ? last.letters : new Map();
    for (const offset of letters.keys()) if (offset < (claim.nextOffset ?? 0n)) letters.delete(offset);
    pending.set(key, { claim, letters });
    return letters;
  }

  async function deadLetter(
    letters: PendingDeadLetters["letters"],
    { record, reason, detail }: Rejected,
    signal: AbortSignal,
  ): Promise<DeadLetteredRecord> {
    const { topic, partition, offset } = record;
    let letter = letters.get(offset);
    if (letter?.reason !== reason) {
      letter = { ...(await writeDeadLetter(record, reason, detail, signal)), reason };
      letters.set(offset, letter);
      telemetry.count("weir.dead_letters", { reason });
      // Conflicts come in thousands, and are logged once for each batch.
      if (reason !== "CONFLICT")
        log.warn("A record became a dead letter", { topic, partition, offset, reason, detail });
    }
    return toIndexEntry({ record, reason, detail }, letter);
  }

  /** Dead-letters records with limited concurrency and returns them in order, once all are durable. */
  async function deadLetterAll(
    claim: Claim,
    rejected: readonly Rejected[],
    signal: AbortSignal,
  ): Promise<readonly DeadLetteredRecord[]> {
    const known = pendingDeadLetters(claim);
    const letters: DeadLetteredRecord[] = [];
    while (letters.length < rejected.length) {
      const next = rejected.slice(letters.length, letters.length + MAX_PUBLISHING.records);
      let bytes = 0;
      const last = next.findIndex(({ record }) => (bytes += recordSize(record)) >= MAX_PUBLISHING.bytes);
      if (last !== -1) next.length = last + 1;
      letters.push(...(await Promise.all(next.map((each) => deadLetter(known, each, signal)))));
    }
    return letters;
  }

  /**
   * Only the transaction finds conflicts. It is rolled back and repeated once they have their dead letters, so that it holds no
   * lock while it waits for the log.
   */
  async function commitSettingConflictsAside(
    claim: Claim,
    part: Part,
    signal?: AbortSignal,
  ): Promise<Persisted> {
    const { items, spans, ...rest } = part;
    const events = items.map(({ event }) => event);
    const conflicts = new Map<bigint, DeadLetteredRecord | undefined>();
    // Each round adds a conflict, so it ends.
    for (;;) {
      try {
        const result = await writer.commit(claim, {
          ...rest,
          events,
          conflicts,
          listsRepeats: spans !== undefined,
        });
        return { result, conflictLetters: [...conflicts.values()].filter(Boolean).length };
      } catch (error) {
        if (!(error instanceof NewConflictsError) || signal === undefined) throw error;
        const found = items.filter(({ record }) => error.byOffset.has(record.offset));
        const isNeeded = await needDeadLetters(found.map(({ event }) => event));
        const rejected = found.flatMap(({ record, event }, index): Rejected[] => {
          const { first } = error.byOffset.get(record.offset)!;
          return isNeeded[index]
            ? [{ record, reason: "CONFLICT", detail: describeConflict(event, first) }]
            : [];
        });
        for (const offset of error.byOffset.keys()) conflicts.set(offset, undefined);
        for (const letter of await deadLetterAll(claim, rejected, signal))
          conflicts.set(letter.position.offset, letter);
      }
    }
  }

  async function commitSettingRejectedAside(claim: Claim, part: Part, signal: AbortSignal): Promise<void> {
    try {
      await commitWithRetries(claim, part, signal);
    } catch (error) {
      if (store.rejectionOf(error) === undefined || part.items.length === 0) throw error;
      // Dead-letter the events that the store rejects. The rest usually fits in one transaction.
      const errors = await store.findRejected(
        await applyErasures(part.items.map(({ event }) => event)),
        signal,
      );
      await commitByBisection(claim, await deadLetterRejected(claim, part, errors, signal), signal);
    }
  }

  /** Splits the range in halves as needed, for events that can be stored separately but not together. */
  async function commitByBisection(claim: Claim, part: Part, signal: AbortSignal): Promise<void> {
    try {
      await commitWithRetries(claim, part, signal);
    } catch (error) {
      const [first, ...others] = part.items;
      const rejection = store.rejectionOf(error);
      if (rejection === undefined || first === undefined) throw error;
      if (others.length === 0) {
        const rest = await deadLetterRejected(claim, part, new Map([[first.event, rejection]]), signal);
        return commitWithRetries(claim, rest, signal);
      }
      // Each half advances the checkpoint in its own transaction.
      const [left, right] = halve(part);
      await commitByBisection(claim, left, signal);
      await commitByBisection(claim, right, signal);
    }
  }

  /** Returns the part with the rejected events replaced by dead letters. */
  async function deadLetterRejected(
    claim: Claim,
    part: Part,
    errors: ReadonlyMap<StoredEvent, string>,
    signal: AbortSignal,
  ): Promise<Part> {
    const rejected = part.items.flatMap(({ record, event }): Rejected[] => {
      const detail = errors.get(event);
      return detail === undefined ? [] : [{ record, reason: "UNPERSISTABLE", detail }];
    });
    const letters = await deadLetterAll(claim, rejected, signal);
    const items = part.items.filter(({ event }) => !errors.has(event));
    return { ...part, items, deadLetters: [...part.deadLetters, ...letters] };
  }

  /** Commits one transaction, with retries for anything but data errors and fencing. */
  async function commitWithRetries(claim: Claim, part: Part, signal?: AbortSignal): Promise<void> {
    const events = part.items.map(({ event }) => event);
    const records = events.length + part.deadLetters.length;
    for (let attempt = 1; ; attempt += 1) {
      const began = performance.now();
      const ended = (outcome: "stored" | "fenced" | "failed"): void => {
        telemetry.count("weir.persist.batches", { outcome });
        telemetry.record("weir.persist.batch.duration", { outcome }, (performance.now() - began) / 1000);
      };
      try {
        const persisted = await commitSettingConflictsAside(claim, part, signal);
        const { result } = persisted;
        ended(result.outcome);
        if (result.outcome === "stored") hints.passed(claim.partition, part.nextOffset);
        if (result.outcome === "stored" && events.length > 0)
          telemetry.record("weir.persist.age", {}, ageOf(events));
        return recordResult(claim, part, persisted);
      } catch (error) {
        if (error instanceof FencedError) throw error;
        ended("failed");
        if (store.rejectionOf(error) !== undefined || attempt === MAX_ATTEMPTS) throw error;
        log.warn("Could not store a batch; retrying", {
          partition: claim.partition,
          attempt,
          records,
          error,
        });
        await sleep(RETRY_DELAY_MS, undefined, signal && { signal });
      }
    }
  }

  function recordResult(
    claim: Claim,
    { items, deadLetters, skips, spans }: Part,
    { result, conflictLetters }: Persisted,
  ): void {
    if (result.outcome === "fenced") throw new FencedError(claim);
    const { written, duplicates, conflicts, redelivered, repeats } = result;
    if (spans !== undefined) {
      for (const { record } of items) spans.end(record.offset, repeats?.get(record.offset) ?? "written");
      for (const { position } of deadLetters) spans.end(position.offset, "dead_lettered");
    }
    if (items.length + deadLetters.length > 0)
      telemetry.record("weir.persist.batch.size", {}, items.length + deadLetters.length);
    telemetry.count("weir.persist.records", { outcome: "written" }, written);
    telemetry.count("weir.persist.records", { outcome: "duplicate" }, duplicates);
    telemetry.count("weir.persist.records", { outcome: "conflict" }, conflicts);
    telemetry.count("weir.persist.records", { outcome: "redelivered" }, redelivered);
    telemetry.count("weir.persist.records", { outcome: "dead_lettered" }, deadLetters.length);
    for (const { from, to, kind } of skips)
      telemetry.count("weir.persist.skipped", { kind }, Number(to - from));
    const lost = skips.reduce((sum, { from, to, kind }) => (kind === "LOST" ? sum + to - from : sum), 0n);
    if (lost > 0n) {
      const { topic, partition } = claim;
      log.error("Compaction removed records before they were stored", { topic, partition, records: lost });
      telemetry.count("weir.persist.gaps", { topic }, Number(lost));
    }
    if (conflicts > 0) {
      const { topic, partition } = claim;
      log.warn("Events were not stored because different events with the same identity exist", {
        topic,
        partition,
        conflicts,
        deadLetters: conflictLetters,
      });
    }
  }

  return {
    async storeRecords(claim, extent, records, signal) {
      const items: Item[] = [];
      const unreadable: Rejected[] = [];
      for (const record of records) {
        const decoded = decodeRecord(record);
        if (decoded.ok) items.push({ record, event: decoded.value });
        else {
          const { violations } = decoded;
          unreadable.push({ record, reason: reasonOf(violations), detail: detailOf(violations) });
        }
      }
      const events = items.map(({ event }) => event);
      const spans = tracer && startEventSpans(tracer, records, events);
      try {
        const deadLetters = await deadLetterAll(claim, unreadable, signal);
        await prepare?.(events);
        await commitSettingRejectedAside(claim, { ...extent, items, deadLetters, spans }, signal);
      } catch (error) {
        spans?.fail(error);
        throw error;
      }
      pending.delete(keyOf(claim));
    },
    skipEmptyRange: (claim, extent) => commitWithRetries(claim, { ...extent, items: [], deadLetters: [] }),
    release: (partition) => void pending.delete(keyOf(partition)),
  };
}

/** A map key for a partition. */
export function keyOf({ topic, partition }: TopicPartition): string {
  return `${topic}/${partition}`;
}

/** Seconds since the oldest event was accepted. */
function ageOf(events: readonly StoredEvent[]): number {
  const accepted = events.reduce((oldest, { acceptTime }) => Math.min(oldest, acceptTime), Infinity);
  return Math.max(0, Date.now() - accepted) / 1_000;
}

/** The first violation reason that is valid for a dead letter. If there is none, the decoder has a bug. */
function reasonOf(violations: readonly Violation[]): DeadLetterReason {
  const reasons = violations.map(({ reason }) => DEAD_LETTER_REASONS.find((known) => known === reason));
  return reasons.find((reason) => reason !== undefined) ?? "DECODER_FAULT";
}

function detailOf(violations: readonly Violation[]): string {
  return violations.map(({ description }) => description).join(" ");
}
