import { type PartlyKnownEvents } from "#core/filter/partly-known.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type OutboxDatabase, OutboxError } from "#postgres/outbox/database.ts";
import { describePoisoned } from "#postgres/outbox/poisoned.ts";
import { shareRead } from "#runtime/shared-read.ts";

import { abortable } from "../http/deadlines.ts";
import { findAbandoned } from "./abandoned.ts";
import { readRecentCheck } from "./check.ts";
import { type Outboxes } from "./outboxes.ts";

/** The events that wait in outboxes. */
export interface WaitingEntries {
  /** Whether an entry has waited for over five seconds or has no relay, or Weir cannot tell. */
  readonly isBehind: boolean;
  readonly poisoned: readonly PartlyKnownEvents[];
}

const MAX_AGE_SECONDS = 5;
const TIMEOUT_MS = 5_000;
/** Readers must not become a load on the application's database, so a result is reused for longer than it took to read. */
const REUSE = { minMs: 1_000, maxMs: 15_000, timesDuration: 20 };
const UNKNOWN: WaitingEntries = { isBehind: true, poisoned: [] };

/** Returns a function that finds what waits in the outboxes, including those that have left WEIR_OUTBOXES. */
export function createWaitingReader(db: Database, outboxes: Outboxes): () => Promise<WaitingEntries> {
  const readers = Array.from(outboxes.databases.values(), (outbox) => createReader(outboxes, outbox));
  const hasAbandoned = shareRead(async () => (await findAbandoned(db, outboxes)).size > 0);
  return async () => {
    const found = await Promise.all(readers.map((read) => read()));
    return {
      isBehind: found.some(({ isBehind }) => isBehind) || (await hasAbandoned()),
      poisoned: found.flatMap(({ poisoned }) => poisoned),
    };
  };
}

function createReader(outboxes: Outboxes, outbox: OutboxDatabase): () => Promise<WaitingEntries> {
  let latest = UNKNOWN;
  let reuseUntil = -Infinity;
  const read = shareRead(async () => {
    const start = performance.now();
    if (start < reuseUntil) return latest;
    latest = await readWaiting(outboxes, outbox);
    const end = performance.now();
    reuseUntil = end + Math.min(Math.max(REUSE.minMs, (end - start) * REUSE.timesDuration), REUSE.maxMs);
    return latest;
  });
  return () => abortable(read(), AbortSignal.timeout(TIMEOUT_MS)).catch(() => UNKNOWN);
}

async function readWaiting(outboxes: Outboxes, outbox: OutboxDatabase): Promise<WaitingEntries> {
  const check = await readRecentCheck(outboxes, outbox);
  if (check instanceof OutboxError) return UNKNOWN;
  const isRelayed = check.relays.some(({ error }) => error === null);
  const isBehind = check.oldestPendingAgeSeconds > MAX_AGE_SECONDS || (check.pending > 0n && !isRelayed);
  if (check.poisoned === 0n) return { isBehind, poisoned: [] };
  return describePoisoned(outbox).then(
    (poisoned) => ({ isBehind, poisoned }),
    () => UNKNOWN,
  );
}
