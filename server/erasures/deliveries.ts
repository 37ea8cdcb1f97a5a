import { setTimeout as sleep } from "node:timers/promises";
import { type HandlerContext } from "@connectrpc/connect";

import {
  addUnfinished,
  DELIVERY_WAIT_MS,
  describeRefusal,
  NONE_UNFINISHED,
  type Unfinished,
} from "#core/erasures/deliveries.ts";
import {
  type ErasureQuery,
  eventItem,
  isCovered,
  type Item,
  MAX_UNCONFIRMED,
} from "#core/erasures/erasure.ts";
import { type Continuation } from "#core/store/search.ts";
import { type FullKey } from "#core/store/writer.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { confirmedRanges } from "#event-log/confirmed-ranges.ts";
import { describeLostEvents, listIndexLosses } from "#event-store/index.ts";
import { matchKeptEvents } from "#postgres/erasures/kept-events.ts";
import { countNotStored } from "#postgres/erasures/storing.ts";
import {
  findEarliestUnfinished,
  findStillUnfinished,
  findUnfinishedDeliveries,
  hasDeliveringSubscription,
} from "#postgres/erasures/unfinished.ts";
import { weirCommand } from "#runtime/installation.ts";

import { failedPrecondition } from "../subscriptions/errors.ts";
import { PAGE_SIZE, type PlanContext, toCountError } from "./plan.ts";

const STORING_WAIT_MS = 10_000;
const POLL_MS = 200;
const OR_CANCEL =
  "Or allow the erasure to cancel deliveries for good, with --cancel-deliveries (cancel_deliveries in the API).";

/**
 * Counts the deliveries that an erasure by filter would cancel now.
 *
 * @param events about how many events match.
 */
export async function countUnfinished(
  server: PlanContext,
  query: ErasureQuery,
  events: number,
  signal: AbortSignal,
): Promise<Unfinished> {
  let unfinished = NONE_UNFINISHED;
  for (const pages of [storedMatches(server, query, events, signal), keptMatches(server, query, signal)]) {
    for await (const items of pages) {
      const found = await findUnfinishedDeliveries(server.adminDatabase, items, signal);
      unfinished = addUnfinished(unfinished, found);
    }
  }
  return unfinished;
}

async function* storedMatches(
  server: PlanContext,
  query: ErasureQuery,
  events: number,
  signal: AbortSignal,
): AsyncGenerator<readonly Item[]> {
  const store = server.storeOn(server.readDatabase);
  const search = { filter: query.filter, now: query.now, visibility: ALL_EVENTS, order: "time" } as const;
  let next: Pick<Partial<Continuation>, "after" | "hint"> | undefined = {};
  // Most of a large erasure's events were delivered long ago, and need not be read.
  if (events > MAX_UNCONFIRMED) {
    const earliest = await findEarliestUnfinished(server.adminDatabase, signal);
    if (earliest === undefined) return;
    next = { after: { occurredAt: earliest - 1n, partition: 0, offset: 0n } };
  }
  try {
    while (next !== undefined) {
      const page = await store.page(
        { ...search, after: next.after, hint: next.hint, size: PAGE_SIZE },
        signal,
      );
      yield page.events
        .filter((each) => each.eraseTime === undefined && isCovered(query, each))
        .map(eventItem);
      next = page.next;
    }
  } catch (error) {
    throw toCountError(error, store.adviceFor(search));
  }
}

async function* keptMatches(
  { adminDatabase }: PlanContext,
  query: ErasureQuery,
  signal: AbortSignal,
): AsyncGenerator<readonly Item[]> {
  let after: FullKey | undefined;
  do {
    signal.throwIfAborted();
    const { items, next } = await matchKeptEvents(adminDatabase, query, after);
    yield items;
    after = next;
  } while (after !== undefined);
}

/**
 * Waits briefly until an erasure by filter would cancel no delivery, except those of expectations. It holds no permit while it
 * sleeps, so that it keeps no other call waiting.
 *
 * @param events about how many events match.
 * @throws ConnectError ERASURE_WOULD_CANCEL_DELIVERIES if it would cancel one, or if that cannot be known yet.
 */
export async function awaitDeliveries(
  server: PlanContext,
  query: ErasureQuery,
  events: number,
  context: HandlerContext,
): Promise<void> {
  const { adminDatabase: database, adminLimiter: withPermit } = server;
  if (!(await withPermit(context, (signal) => hasDeliveringSubscription(database, signal)))) return;
  const losses = await withPermit(context, () => listIndexLosses(database.pool));
  if (losses.length > 0)
    throw failedPrecondition(
      "ERASURE_WOULD_CANCEL_DELIVERIES",
      `Nothing was erased, because the deliveries of lost events cannot be checked. ${describeLostEvents(losses)} ${OR_CANCEL}`,
    );
  await awaitStoring(server, context);
  let unfinished = await withPermit(context, (signal) => countUnfinished(server, query, events, signal));
  const deadline = performance.now() + DELIVERY_WAIT_MS;
  let refusal = describeRefusal(unfinished);
  while (refusal !== undefined) {
    if (performance.now() >= deadline) throw failedPrecondition("ERASURE_WOULD_CANCEL_DELIVERIES", refusal);
    await sleep(POLL_MS, undefined, { signal: context.signal });
    const earlier = unfinished;
    unfinished = await withPermit(context, (signal) => findStillUnfinished(database, earlier, signal));
    refusal = describeRefusal(unfinished);
  }
}

/** An event has no deliveries until it is stored, and gets none once an erasure of it runs. */
async function awaitStoring(server: PlanContext, context: HandlerContext): Promise<void> {
  const { adminDatabase: database, adminLimiter: withPermit, eventLog, persist } = server;
  const deadline = performance.now() + STORING_WAIT_MS;
  // These are later than the erasure's own, and so include what was accepted but not yet appended when it was requested.
  const ranges = await withPermit(context, () => confirmedRanges(eventLog.admin, persist.topic));
  const ends = new Map(Array.from(ranges, ([partition, { end }]) => [partition, end]));
  while (performance.now() < deadline) {
    const { unstoredRecords } = await withPermit(context, () =>
      countNotStored(database, persist, ranges, ends),
    );
    if (unstoredRecords === 0) return;
    await sleep(POLL_MS, undefined, { signal: context.signal });
  }
  throw failedPrecondition(
    "ERASURE_WOULD_CANCEL_DELIVERIES",
    "Nothing was erased, because some accepted events are not stored yet, and those that match would never be delivered. " +
      `Try again when ${weirCommand("status")} shows that storing has caught up. ${OR_CANCEL}`,
  );
}
