import { formatEventName } from "#core/event-name.ts";
import { mayHaveExpired } from "#core/retention/expiry.ts";
import { type Age, subtractAge } from "#core/store/age.ts";
import { periodOfSize } from "#core/store/periods.ts";
import { type Database } from "#postgres/db/pool.ts";
import { findDeadLettered } from "#postgres/dead-letters/records.ts";
import { findItems } from "#postgres/erasures/list.ts";
import { type OutboxDatabase } from "#postgres/outbox/database.ts";
import {
  makePending,
  type PublishedRange,
  readPublishedBatch,
  readPublishedSpan,
} from "#postgres/outbox/resend.ts";
import { deletePublishedEntries } from "#postgres/outbox/retention.ts";
import { clearLoss, saveResendTime } from "#postgres/restores/losses.ts";
import { noteResent } from "#postgres/restores/outboxes.ts";
import { readRetentionLayout } from "#postgres/retention/short-parts.ts";
import { countTimeSensitive } from "#postgres/subscriptions/time-sensitive.ts";

/** Which entries of an outbox to publish again. Times are in microseconds since 1970. */
export interface Resend {
  /** Weir's own database. */
  readonly db: Database;
  readonly outbox: OutboxDatabase;
  readonly since: bigint;
  /** How long the outbox keeps published entries. */
  readonly outboxRetentionMs: number;
  /** Events before this time may have expired, whatever the confirmed rule says. */
  readonly expiredBefore: bigint | undefined;
  /** Whether newer entries can have been published already. */
  readonly isRelayed: boolean;
  readonly dryRun: boolean;
  /** The `rest` of the previous call. */
  readonly rest?: PublishedRange | undefined;
  /** No further batch begins after this long. */
  readonly budgetMs?: number;
}

/** The numbers of entries that were made pending and that were left out. */
export interface Resent {
  readonly resent: number;
  readonly erased: number;
  readonly expired: number;
  readonly deadLettered: number;
  readonly warnings: readonly string[];
  /** What is left, if the time ran out. */
  readonly rest: PublishedRange | undefined;
}

/**
 * Makes published entries pending again, oldest first, unless their events were erased, may have expired or are dead letters,
 * which would become new, unresolved ones. Each batch commits by itself, so it is safe to interrupt and to repeat.
 *
 * @throws OutboxError if the outbox's database fails.
 */
export async function resendEntries(resend: Resend): Promise<Resent> {
  const { db, outbox, since, dryRun, budgetMs = Infinity } = resend;
  const deadline = performance.now() + budgetMs;
  const span = await readPublishedSpan(outbox);
  const warnings = resend.rest === undefined ? await warningsOf(resend, span) : [];
  const mayBeGone = await readExpiryTest(resend);
  const counts = { resent: 0, erased: 0, expired: 0, deadLettered: 0 };
  // The range has a fixed end, because a relay puts the resent entries back with a new time.
  let rest = resend.rest ?? { publishedAt: since, seq: 0n, until: span.now };
  do {
    const batch = await readPublishedBatch(outbox, rest);
    const last = batch.at(-1);
    if (last === undefined) {
      if (!dryRun) {
        await noteResent(db, outbox.id, since);
        await clearLoss(db, outbox.id, since, rest.until);
      }
      return { ...counts, warnings, rest: undefined };
    }
    const listed = await findItems(
      db,
      batch.map(({ source, eventId, occurredAt }) => ({
        name: formatEventName(source, eventId),
        time: occurredAt,
        isTimeless: false,
      })),
    );
    const letters = await findDeadLettered(db, batch);
    const {
      erased = [],
      deadLettered = [],
      expired = [],
      wanted = [],
    } = Object.groupBy(batch, (entry, index) => {
      if (listed[index] !== undefined) return "erased";
      if (letters.has(entry)) return "deadLettered";
      return mayBeGone(entry.source, entry.occurredAt) ? "expired" : "wanted";
    });
    // Deleting comes first, because it also removes the repeats of an erased event, which are not on the list.
    if (erased.length > 0)
      counts.erased += dryRun ? erased.length : await deletePublishedEntries(outbox, erased);
    // Saved first, so that no check finds these old entries pending without the reason.
    if (!dryRun && counts.resent === 0 && wanted.length > 0) await saveResendTime(db, outbox.id, span.now);
    counts.resent += dryRun ? wanted.length : await makePending(outbox, wanted);
    counts.expired += expired.length;
    counts.deadLettered += deadLettered.length;
    rest = { ...rest, publishedAt: last.publishedAt, seq: last.seq };
  } while (performance.now() < deadline);
  return { ...counts, warnings, rest };
}

/** Returns a function that says whether retention may have removed the event with a source and time. */
async function readExpiryTest({
  db,
  expiredBefore,
}: Resend): Promise<(source: string, time: bigint) => boolean> {
  const layout = await readRetentionLayout(db);
  const now = Date.now();
  return (source, time) =>
    (expiredBefore !== undefined && time < expiredBefore) ||
    mayHaveExpired(layout, source, Math.floor(Number(time) / 1_000), now);
}

/** The time before which a retention may have removed events. It removes only whole days. */
export function expiryCutoff(retention: Age | undefined): bigint | undefined {
  return retention && BigInt(periodOfSize(subtractAge(new Date(), retention).getTime(), "day").from) * 1_000n;
}

async function warningsOf(
  { db, since, outboxRetentionMs, isRelayed }: Resend,
  { oldest, now }: Awaited<ReturnType<typeof readPublishedSpan>>,
): Promise<string[]> {
  const { ordered, withMaxAge } = await countTimeSensitive(db);
  const warnings: string[] = [];
  if (since < oldest && since < now - BigInt(outboxRetentionMs) * 1_000n)
    warnings.push(
      `The outbox has no entry that was published before ${new Date(Number(oldest / 1_000n)).toISOString()}. ` +
        "If there were any, they were deleted after WEIR_OUTBOX_RETENTION, and cannot be resent.",
    );
  if (isRelayed && ordered > 0)
    warnings.push(
      `A lost event arrives after the newer events of its key that Weir already has. Ordered subscriptions: ${ordered}.`,
    );
  if (withMaxAge > 0)
    warnings.push(
      `Events keep their age, so a delivery can expire without an attempt. Subscriptions with a maximum age: ${withMaxAge}.`,
    );
  return warnings;
}
