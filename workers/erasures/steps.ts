import { confirmedRanges } from "#event-log/confirmed-ranges.ts";
import { expiryOf } from "#event-log/expiry.ts";
import {
  countMissing,
  describeLostEvents,
  describeUnerasedCopy,
  listIndexLosses,
} from "#event-store/index.ts";
import {
  type Changes,
  type ClaimedErasure,
  ended,
  saveDelay,
  saveProgress,
  toEndOffsets,
} from "#postgres/erasures/erasures.ts";
import { addItems, itemsOf } from "#postgres/erasures/list.ts";
import { endsOf, queryOf } from "#postgres/erasures/running.ts";
import { countNotStored } from "#postgres/erasures/storing.ts";
import { weirCommand } from "#runtime/installation.ts";

import { addToScan, afterCounting, checkDeliveries } from "./count.ts";
import { addCounts, eraseListed } from "./erase.ts";
import { type Find, findDeadLetters, findEvents, findKeptEvents, scanEvents } from "./find.ts";
import { type ErasureOptions } from "./options.ts";

// An erasure goes through these phases:
//
//   STORING ──▶ EVENTS ──▶ HELD ──▶ DEAD_LETTERS ──▶ ENDING
//      ▲                                 │
//      └──── unless it is the last pass ─┘
//
// HELD is the stored name of the step that searches the kept events.
//
// A step of a search adds its matches to the list, in the transaction that saves its cursor. Whatever is listed is erased
// before the next step. So any worker can go on after a crash. An erasure that applies an exported list searches nothing.
// Storing lists matches too (`withholdErased`), also while a step is under way.
//
// A repair brings the events that OpenSearch has lost back with their content. So a pass is the last only if none is lost.
//
// An erasure by text first goes from EVENTS to DEAD_LETTERS only to count, and lists nothing. Its dry run ends there.
// Unless it may cancel deliveries, it waits in STORING before it counts, and in DELIVERIES afterwards. Until then it holds
// nothing back, so it can still be refused. For an erasure by filter, the server does that check before the start.

/** If storing takes longer than this, what is stored already is erased meanwhile. */
const PATIENCE_MS = 5_000;
/** If storing lists more than this during one step of a search, an event can be counted twice. */
const MAX_LISTED_MEANWHILE = 10_000;
const LOSS_CHECK_MS = 60_000;

/** Takes one step of an erasure, and gives up its claim. Returns false if it has to wait. */
export async function takeStep(options: ErasureOptions, erasure: ClaimedErasure): Promise<boolean> {
  if (erasure.erasedItem < erasure.lastItem) {
    await eraseListed(options, erasure);
    return true;
  }
  switch (erasure.phase) {
    case "STORING":
      return awaitStoring(options, erasure);
    case "EVENTS":
      return search(options, erasure, erasure.scan === null ? findEvents : scanEvents, "HELD");
    case "HELD":
      return search(options, erasure, findKeptEvents, "DEAD_LETTERS");
    case "DEAD_LETTERS":
      return search(
        options,
        erasure,
        findDeadLetters,
        (await mayEnd(options, erasure)) ? "ENDING" : "STORING",
      );
    case "DELIVERIES":
      return awaitDeliveries(options, erasure);
    case "ENDING":
      return complete(options, erasure);
  }
}

/** The periodic check may not have found a loss yet, as when the workers start after a snapshot was restored. */
async function mayEnd(
  { db, log, checkForLosses }: ErasureOptions,
  erasure: ClaimedErasure,
): Promise<boolean> {
  if (!erasure.isLastPass) return false;
  await checkForLosses?.(db, log, AbortSignal.timeout(LOSS_CHECK_MS));
  return (await listIndexLosses(db.pool)).length === 0;
}

async function complete(options: ErasureOptions, erasure: ClaimedErasure): Promise<boolean> {
  if (!erasure.isNoticed) return wait(options, erasure);
  const waitingFor = await describeUnerasedCopy(options.db, erasure.id);
  if (waitingFor !== undefined) return wait(options, erasure, { waitingFor });
  // Counted last, because retention may detach a partition before the erasure has reached it.
  const { detached } = await options.store.usage();
  const counts = { ...erasure.counts, detachedPartitions: detached.count };
  return advance(options, erasure, { ...ended("COMPLETED"), counts });
}

async function awaitDeliveries(options: ErasureOptions, erasure: ClaimedErasure): Promise<boolean> {
  const changes = await checkDeliveries(options.db, erasure);
  if (changes !== undefined) return advance(options, erasure, changes);
  return wait(options, erasure, { waitingFor: "Matching events have deliveries that are not finished yet." });
}

async function awaitStoring(options: ErasureOptions, erasure: ClaimedErasure): Promise<boolean> {
  const { db, admin, topic } = options;
  // The end offsets must cover every record that a worker may store without having seen the list.
  if (erasure.endOffsets === null && !erasure.isNoticed) return wait(options, erasure);
  const ranges = await confirmedRanges(admin, topic);
  if (erasure.endOffsets === null)
    return advance(options, erasure, {
      endOffsets: toEndOffsets(ranges),
      // `weir restore` leaves these out, so that it works without the log.
      eventsExpireAt: erasure.eventsExpireAt ?? (await expiryOf(admin, options.events, Date.now())),
      deadLettersExpireAt:
        erasure.deadLettersExpireAt ?? (await expiryOf(admin, options.letters, Date.now())),
    });
  const { unstoredRecords, skippedRecords } = await countNotStored(db, options, ranges, endsOf(erasure));
  // An event that is on the list is stored again without its content.
  const losses = erasure.filter === null ? [] : await listIndexLosses(db.pool);
  const counts = {
    ...erasure.counts,
    skippedRecords,
    unstoredRecords: unstoredRecords + countMissing(losses),
  };
  const isLastPass = counts.unstoredRecords === 0;
  const isCounting = erasure.scan?.isCounting === true;
  // The count is absent until the first pass has begun.
  const isOverdue =
    !isCounting &&
    erasure.counts.unexaminedDeadLetters === undefined &&
    Date.now() - Number(erasure.startedAt / 1_000n) > PATIENCE_MS;
  if (!isLastPass && (erasure.filter === null || !isOverdue)) {
    const waitingFor =
      losses.length > 0
        ? describeLostEvents(losses)
        : "Records that were accepted before the erasure are not stored yet. " +
          `If their number does not fall, see ${weirCommand("status")}.`;
    return wait(options, erasure, { counts, waitingFor });
  }
  if (isCounting) return advance(options, erasure, { phase: "EVENTS", counts });
  return advance(options, erasure, {
    phase: erasure.filter === null ? "ENDING" : "EVENTS",
    isLastPass,
    counts: {
      ...counts,
      unexaminedDeadLetters: 0,
      ...(erasure.scan && { examinedEvents: 0, unexaminedPayloads: 0, nearMisses: 0 }),
    },
    // What was listed before may have been stored, or have got deliveries, since it was erased.
    erasedItem: 0n,
  });
}

async function search(
  options: ErasureOptions,
  erasure: ClaimedErasure,
  find: Find,
  nextPhase: ClaimedErasure["phase"],
): Promise<boolean> {
  const found = await find(options, queryOf(options.topic, erasure), erasure.cursor);
  const { items, counts, next } = found;
  const position = { phase: next === undefined ? nextPhase : erasure.phase, cursor: next ?? null };
  if (erasure.scan?.isCounting === true) {
    const scan = await addToScan(options.db, erasure.scan, erasure.phase, found);
    return advance(
      options,
      erasure,
      position.phase === "STORING" ? afterCounting(scan) : { ...position, scan },
    );
  }
  const by = { erasedAt: BigInt(Date.now()) * 1_000n, erasedBy: erasure.startedBy };
  const meanwhile = await itemsOf(options.db, erasure.id, erasure.lastItem, MAX_LISTED_MEANWHILE);
  const known = new Set(meanwhile.map(({ time, name }) => `${time} ${name}`));
  const listed = items.flatMap((item) => (known.has(`${item.time} ${item.name}`) ? [] : { ...item, ...by }));
  const events = Math.max(0, (counts.events ?? 0) - (items.length - listed.length));
  await saveProgress(options.db, erasure, async (tx) => ({
    ...position,
    counts: addCounts(erasure.counts, { ...counts, events }),
    ...(listed.length > 0 && { lastItem: await addItems(tx, erasure.id, listed) }),
  }));
  return true;
}

async function advance({ db }: ErasureOptions, erasure: ClaimedErasure, changes: Changes): Promise<true> {
  await saveProgress(db, erasure, async () => changes);
  return true;
}

async function wait({ db }: ErasureOptions, erasure: ClaimedErasure, why: Changes = {}): Promise<false> {
  await saveDelay(db, erasure, why);
  return false;
}
