import { setImmediate as yieldToEventLoop } from "node:timers/promises";

import { parseStoredFilter } from "#core/filter/parse.ts";
import { inReplayOrder, planByIndex } from "#core/dead-letters/replay.ts";
import { createDeadLetterBulkReader } from "#event-log/dead-letters/bulk-reader.ts";
import {
  type PreparedReplay,
  prepareReplay,
  type ReplayOptions,
  selectForReplay,
} from "#event-log/dead-letters/replay.ts";
import { type OutgoingRecord } from "#event-log/log.ts";
import {
  type IndexedDeadLetter,
  type DeadLetterCursor,
  type SelectedDeadLetters,
} from "#postgres/dead-letters/dead-letters.ts";
import { type Redrive } from "#postgres/dead-letters/redrives.ts";

/** A dead letter and its planned action. */
export type ChunkStep = { readonly letter: IndexedDeadLetter } & PreparedReplay;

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
export async function* chunksOf(options: ReplayOptions, redrive: Redrive): AsyncGenerator<Chunk> {
  const feed = createDeadLetterBulkReader(options.admin, options.letters);
  const maxSteps = Math.min(CHUNK_LETTERS, redrive.maxPerSecond);

  async function plan(letter: IndexedDeadLetter): Promise<ChunkStep> {
    const prepared =
      planByIndex(letter, options.owner) ?? (await prepareReplay(options, letter, await feed.read(letter)));
    return { letter, ...prepared };
  }

  const filter = parseStoredFilter(redrive.filter);
  if (!filter.ok) throw new Error(`The redrive's filter is invalid: ${filter.violations[0].description}`);
  const select = (after: DeadLetterCursor | undefined): Promise<SelectedDeadLetters> =>
    selectForReplay(options, {
      reason: redrive.reason,
      filter: filter.value,
      now: Number(redrive.snapshotTime / 1_000n),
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
    let at = 0;
    // An empty page also yields a chunk, which saves how far the scan has come.
    do {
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
        const step = await plan(taken[at]!);
        steps.push(step);
        if (step.action === "REPLAY") bytes += sizeOf(step.record);
        at += 1;
      }
      const endsPage = at === taken.length;
      cursor = endsPage && !isLast ? next : (steps.at(-1)?.letter ?? cursor);
      yield { steps: inReplayOrder(steps), cursor, isLast: endsPage && isLast };
    } while (at < taken.length);
  }
}

/** Includes headers, which can be as large as a value. */
function sizeOf({ key, value, headers }: OutgoingRecord): number {
  const own = (key?.length ?? 0) + (value?.length ?? 0);
  return headers.reduce((sum, [name, bytes]) => sum + name.length + (bytes?.length ?? 0), own);
}
