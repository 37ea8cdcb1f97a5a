import { setImmediate as yieldToEventLoop } from "node:timers/promises";

import { parseFilter } from "#core/filter/parse.ts";
import {
  type ReplayOwner,
  type ReplayPlan,
  inReplayOrder,
  planByIndex,
  planReplay,
} from "#core/dead-letters/replay.ts";
import { type EventWriter } from "#core/store/writer.ts";
import { createDeadLetterBulkReader } from "#event-log/dead-letters/bulk-reader.ts";
import { asReplayed } from "#event-log/dead-letters/conflicts.ts";
import { replayRecord } from "#event-log/dead-letters/reader.ts";
import { type Admin, type OutgoingRecord } from "#event-log/log.ts";
import { type Topic } from "#event-log/topics.ts";
import {
  type IndexedDeadLetter,
  type DeadLetterCursor,
  type SelectedDeadLetters,
  selectDeadLetters,
} from "#postgres/dead-letters/dead-letters.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { type Redrive } from "#postgres/dead-letters/redrives.ts";
import { findKeyOwners } from "#postgres/persist/idempotency-keys.ts";

/** Options for {@link chunksOf}. */
export interface ChunkOptions {
  readonly db: Database;
  /** Shows which event has the idempotency key of a conflict. */
  readonly store: Pick<EventWriter<Tx>, "fetch">;
  readonly admin: Pick<Admin, "readFrom" | "readAt" | "readCopies" | "findByKey" | "logRanges" | "hasTopic">;
  /** The dead-letter topic. */
  readonly letters: Pick<Topic, "name" | "partitions">;
  /** The only group and topic whose dead letters can be replayed. */
  readonly owner: ReplayOwner;
  /** The retention of the events topic, in milliseconds. */
  readonly retentionMs: number;
}

/** A dead letter and its planned action. */
export type ChunkStep = { readonly letter: IndexedDeadLetter } & (
  | { readonly action: "REPLAY"; readonly attempt: number; readonly record: OutgoingRecord }
  | { readonly action: Exclude<ReplayPlan["action"], "REPLAY"> }
);

/** A part of a redrive that is published and saved as a unit. */
export interface Chunk {
  /** In publishing order. May be empty. */
  readonly steps: readonly ChunkStep[];
  /** Where the redrive resumes after this chunk. */
  readonly cursor: DeadLetterCursor | undefined;
  readonly isLast: boolean;
}

/** The limits of one chunk. It can exceed the byte limit by one dead letter. */
const CHUNK_LETTERS = 1_000;
const CHUNK_BYTES = 8 * 1024 * 1024;
/**
 * Limits the time spent reading a chunk, so that progress is saved often. Finding a dead letter without a known
 * position can take seconds.
 */
const CHUNK_MS = 5_000;
/** Yield to the event loop after this many dead letters, so that the previous chunk keeps publishing. */
const YIELD_EVERY = 50;
/** Index rows per query. */
const PAGE_LETTERS = 5_000;
/** The time limit for one scan of the index. */
const SCAN_MS = 5_000;

/**
 * Yields the chunks of a redrive, starting at its cursor: the dead letters that ReplayDeadLetters would select, oldest
 * first, up to the redrive's snapshot time. Chunks are read and planned on demand. After an error of the database or the log,
 * create a new generator.
 */
export async function* chunksOf(
  { db, store, admin, letters, owner, retentionMs }: ChunkOptions,
  redrive: Redrive,
): AsyncGenerator<Chunk> {
  const feed = createDeadLetterBulkReader(admin, letters);
  const maxSteps = Math.min(CHUNK_LETTERS, redrive.maxPerSecond);

  async function plan(letter: IndexedDeadLetter): Promise<{ step: ChunkStep; bytes: number }> {
    const known = planByIndex(letter, owner);
    if (known !== undefined && known.action !== "REPLAY")
      return { step: { letter, action: known.action }, bytes: 0 };
    const read = await feed.read({ ...letter, writtenAt: Number(letter.time / 1_000n) });
    const replayPlan = planReplay(letter, read, owner);
    if (replayPlan.action !== "REPLAY" || !read?.ok)
      return {
        step: { letter, action: replayPlan.action === "REPLAY" ? "UNDECODABLE" : replayPlan.action },
        bytes: 0,
      };
    const replayed = await asReplayed(read.value, letter, (events) => findKeyOwners(db.pool, store, events));
    const record = replayRecord(replayed, replayPlan.attempt, owner, retentionMs);
    return { step: { letter, action: "REPLAY", attempt: replayPlan.attempt, record }, bytes: sizeOf(record) };
  }

  const filter = parseFilter(redrive.filter);
  if (!filter.ok) throw new Error(`The redrive's filter is invalid: ${filter.violations[0].description}`);
  const select = (after: DeadLetterCursor | undefined): Promise<SelectedDeadLetters> =>
    selectDeadLetters(db, {
      group: owner.group,
      letterTopic: letters.name,
      order: "oldest",
      reason: redrive.reason,
      filter: filter.value,
      now: Number(redrive.snapshotTime / 1_000n),
      unresolved: true,
      isForReplay: true,
      // Both times come from the database's clock.
      recordedBefore: redrive.snapshotTime,
      after,
      limit: PAGE_LETTERS,
      until: performance.now() + SCAN_MS,
    });
  let cursor = redrive.cursor;
  let prefetched: Promise<SelectedDeadLetters> | undefined;
  for (let isLast = false; !isLast;) {
    const { deadLetters: taken, next }: SelectedDeadLetters = await (prefetched ?? select(cursor));
    // Prefetch the next page while this one is published.
    prefetched = next && select(next);
    prefetched?.catch(() => undefined);
    isLast = next === undefined;
    for (let at = 0; at < taken.length;) {
      const steps: ChunkStep[] = [];
      let bytes = 0;
      const until = performance.now() + CHUNK_MS;
      while (
        at < taken.length &&
        steps.length < maxSteps &&
        bytes < CHUNK_BYTES &&
        (steps.length === 0 || performance.now() < until)
      ) {
        if (at % YIELD_EVERY === 0) await yieldToEventLoop();
        const planned = await plan(taken[at]!);
        steps.push(planned.step);
        bytes += planned.bytes;
        at += 1;
      }
      cursor = cursorOf(steps.at(-1)!.letter);
      if (at < taken.length) yield { steps: inReplayOrder(steps), cursor, isLast: false };
      else {
        if (!isLast) cursor = next;
        yield { steps: inReplayOrder(steps), cursor, isLast };
      }
    }
    if (taken.length === 0) {
      if (!isLast) cursor = next;
      yield { steps: [], cursor, isLast };
    }
  }
}

function cursorOf({ time, topic, partition, offset }: IndexedDeadLetter): DeadLetterCursor {
  return { time, topic, partition, offset };
}

/** Includes headers, which can be as large as a value. */
function sizeOf({ key, value, headers }: OutgoingRecord): number {
  const own = (key?.length ?? 0) + (value?.length ?? 0);
  return headers.reduce((sum, [name, bytes]) => sum + name.length + (bytes?.length ?? 0), own);
}
