import { formatEntryName } from "#core/outbox/name.ts";
import { type Tx } from "#postgres/db/tx.ts";
import {
  type Claim,
  type ClaimedEntry,
  claimStatement,
  flushStatements,
  markFailed,
  markPoisoned,
  markPublished,
  readClaimed,
  type RejectedEntry,
} from "#postgres/outbox/claims.ts";
import { type OutboxDatabase } from "#postgres/outbox/database.ts";
import {
  highestStatement,
  type NumbersRow,
  readNumbers,
  startStatements,
} from "#postgres/outbox/positions.ts";
import { type Logger } from "#runtime/log.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

import { type ClaimPositions } from "./positions.ts";
import { publishEntries, type PublishTarget } from "./publish.ts";

/** What a pass works with. */
export interface PassOptions {
  readonly db: OutboxDatabase;
  readonly target: PublishTarget;
  /** The delay after a first failure. See {@link retryDelay}. */
  readonly retryDelayMs: number;
  readonly telemetry: Pick<Telemetry, "count" | "record">;
  readonly log: Logger;
}

/** What a pass did. */
export interface PassResult {
  readonly claimed: number;
  readonly published: number;
  /** Whether it found entries, and some may still be pending. */
  readonly hasMore: boolean;
  /** Why the log did not take an entry, if the reason was not the entry itself. */
  readonly outage: string | undefined;
}

type PositionedClaim = Claim & { readonly positions: ClaimPositions };

/** An entry is poisoned when its event has been rejected this often, or at once if it can never be published. */
const MAX_FAILURES = 5;
const MAX_RETRY_DELAY_MS = 60_000;

const isLastFailure = ({ entry, isPermanent }: RejectedEntry): boolean =>
  isPermanent || entry.failures + 1 >= MAX_FAILURES;

/** The delay after the given number of consecutive failures. It doubles each time, up to a minute. */
export function retryDelay(firstDelayMs: number, failures: number): number {
  return Math.min(firstDelayMs * 2 ** (failures - 1), MAX_RETRY_DELAY_MS);
}

/**
 * Claims entries, publishes them and marks them, in one transaction. If it does not commit, the entries are published
 * again with the same source, id and time, and are stored once.
 *
 * @throws OutboxError if the outbox's database fails.
 */
export async function runPass(
  { db, target, retryDelayMs, telemetry, log }: PassOptions,
  claim: PositionedClaim,
  signal: AbortSignal,
): Promise<PassResult> {
  const outbox = db.id;
  const { value, hasMore } = await withClaim(db, claim, async (tx, entries) => {
    const outcome = await publishEntries(outbox, entries, target, signal);
    const toPoison = outcome.rejected.filter(isLastFailure);
    const toRetry = outcome.rejected
      .filter((each) => !isLastFailure(each))
      .map((each) => ({ ...each, delayMs: retryDelay(retryDelayMs, each.entry.failures + 1) }));
    markPublished(tx, outcome.published);
    markFailed(tx, toRetry);
    markPoisoned(tx, outbox, toPoison);
    return { ...outcome, claimed: entries.length, failed: toRetry, poisoned: toPoison };
  });

  const { claimed, published, failed, poisoned, outage } = value;
  if (claimed > 0) {
    telemetry.record("weir.outbox.claim.size", { outbox }, claimed);
    telemetry.count("weir.outbox.entries", { outbox, outcome: "published" }, published.length);
    telemetry.count("weir.outbox.entries", { outbox, outcome: "failed" }, failed.length);
    telemetry.count("weir.outbox.entries", { outbox, outcome: "poisoned" }, poisoned.length);
  }
  for (const { entry, error } of poisoned) {
    const name = formatEntryName({ outbox, seq: BigInt(entry.seq) });
    log.error("An outbox entry is poisoned: requeue or discard it", { entry: name, reason: error });
  }
  return { claimed, published: published.length, hasMore, outage };
}

/**
 * Claims durable entries, gives them to `work` and commits, normally in two round trips. The second also looks for further entries,
 * so that no empty claim has to follow.
 */
export async function withClaim<T>(
  db: OutboxDatabase,
  { positions, ...claim }: PositionedClaim,
  work: (tx: Tx, entries: readonly ClaimedEntry[]) => Promise<T>,
): Promise<{ readonly value: T; readonly hasMore: boolean }> {
  // Without positions, a claim would walk every dead row. So it waits for the results that give them.
  const { areKnown } = positions;
  const scan = positions.next();
  const { value, claimed, highest } = await db.transaction(async (tx) => {
    if (!areKnown) scan.advance(await tx.pipeline(scan.statements));
    let [entries, count]: [readonly ClaimedEntry[], number] = [[], 0];
    if (areKnown || !positions.wasEmpty) {
      const start = startStatements(positions.current);
      const flush = [...start, ...flushStatements(db, claim)];
      const results = await tx.pipeline([
        ...flush,
        ...(areKnown ? scan.statements : start),
        claimStatement(claim),
      ]);
      if (areKnown) scan.advance(results.slice(flush.length));
      entries = readClaimed(results[start.length]!, results.at(-1)!);
      count = results.at(-1)!.rows.length;
    }
    const isPartial = count > 0 && count < claim.limit;
    return {
      value: await work(tx, entries),
      claimed: count,
      highest: isPartial ? tx.defer<NumbersRow>(highestStatement(positions.current)) : undefined,
    };
  });
  const hasMore = highest ? readNumbers(highest()).some((seq) => seq !== undefined) : claimed > 0;
  return { value, hasMore };
}
