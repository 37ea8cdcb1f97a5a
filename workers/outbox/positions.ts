import { BUCKETS } from "#core/outbox/tables-sql.ts";
import { type Statement } from "#postgres/db/pipeline.ts";
import {
  readScan,
  type Scan,
  type ScanResults,
  scanStatements,
  startStatements,
} from "#postgres/outbox/positions.ts";

/**
 * Where a relay's claims start in each bucket, so that they need not walk the dead rows that a long-running transaction keeps.
 *
 * A position never passes a pending entry, or a number that an open transaction may have taken, so no entry is
 * overtaken. A periodic full pass finds the entries that appear with an old number, such as requeued ones (invariant 8).
 */
export interface ClaimPositions {
  /** Returns the statements that must precede the next claim, and a function that must get their results. */
  next(): {
    readonly statements: readonly Statement[];
    readonly advance: (results: ScanResults) => void;
  };
  readonly current: readonly bigint[];
  /** False until the first full pass, and again after a reset. */
  readonly areKnown: boolean;
  /** The time until a full pass is due, or Infinity if the last call of `next` was one. */
  readonly fullPassInMs: number;
  /** Whether the last call of `next` was a full pass that found nothing pending. */
  readonly wasEmpty: boolean;
  /** Forgets everything. After a failure, the database may be another one. */
  reset(): void;
}

const START: readonly bigint[] = Array.from({ length: BUCKETS }, () => 0n);
/** The least time between two moves of the positions. */
export const ADVANCE_INTERVAL_MS = 200;
/** The pause between full passes, as a multiple of the time that the last one took. */
const FULL_PASS_PAUSE = 20;
const MAX_FULL_PASS_PAUSE_MS = 60_000;

const min = (a: bigint, b: bigint): bigint => (a < b ? a : b);

/**
 * Creates positions at the start of every bucket.
 *
 * @param now a clock in milliseconds.
 * @param pauseAfter the pause after a full pass that took so many milliseconds.
 */
export function createClaimPositions(
  now: () => number = () => performance.now(),
  pauseAfter: (ms: number) => number = (ms) => Math.min(ms * FULL_PASS_PAUSE, MAX_FULL_PASS_PAUSE_MS),
): ClaimPositions {
  let positions = START;
  /** The highest number that has been read. */
  let seen = 0n;
  /** The highest number that was taken before the writers were last listed. */
  let taken = 0n;
  /** For each open writer, a number below all of its own. */
  let floors = new Map<string, bigint>();
  /** No entry with this number or a lower one is still to be committed. */
  let horizon = 0n;
  let [advanceAt, fullPassAt, wasFullPass, hasPending] = [0, 0, false, false];

  function reset(): void {
    [positions, seen, taken, floors, horizon, advanceAt, fullPassAt] = [START, 0n, 0n, new Map(), 0n, 0, 0];
  }

  function see(numbers: readonly (bigint | undefined)[]): void {
    for (const seq of numbers) if (seq !== undefined && seq > seen) seen = seq;
  }

  function advanceHorizon({ highest, writers }: Scan): void {
    see(highest);
    if (horizon === seen) return;
    floors = new Map(
      writers.map(({ id, isPrepared }) => [id, floors.get(id) ?? (isPrepared ? horizon : taken)]),
    );
    taken = seen;
    horizon = [...floors.values()].reduce(min, taken);
  }

  function advance(results: ScanResults): void {
    const scan = readScan(results);
    const { lowest } = scan;
    advanceHorizon(scan);
    advanceAt = now() + ADVANCE_INTERVAL_MS;
    if (wasFullPass) fullPassAt = advanceAt + pauseAfter(scan.lowestMs);
    // The sequence may have been set back, and then the numbers that were seen say nothing about later ones.
    if (lowest.some((seq, bucket) => seq !== undefined && seq < positions[bucket]!)) reset();
    // Among many dead rows each read takes seconds, so an entry often arrives after the first, and is claimed before the next.
    else see(lowest);
    positions = lowest.map((seq) => min(seq ?? horizon + 1n, horizon + 1n));
    hasPending = lowest.some((seq) => seq !== undefined);
  }

  return {
    next() {
      wasFullPass = now() >= fullPassAt;
      if (!wasFullPass && now() < advanceAt) return { statements: startStatements(positions), advance() {} };
      return { statements: scanStatements(positions, wasFullPass), advance };
    },
    get current() {
      return positions;
    },
    get areKnown() {
      return fullPassAt > 0;
    },
    get wasEmpty() {
      return wasFullPass && !hasPending;
    },
    get fullPassInMs() {
      return wasFullPass ? Infinity : Math.max(0, fullPassAt - now());
    },
    reset,
  };
}
