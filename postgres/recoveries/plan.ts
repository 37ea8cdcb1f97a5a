import { type EventRef } from "#core/store/steps.ts";
import { type EventStore } from "#core/store/store.ts";

import { orm } from "../db/orm.ts";
import { type Tx } from "../db/tx.ts";
import { type SubscriptionRow } from "../subscriptions/queue.ts";
import { readVisibility } from "../event-types/public-types.ts";
import { fetchOrHeld } from "../retention/held-events.ts";
import { listDeliveries, type ListedDelivery, STATES_OF_MODE } from "./deliveries.ts";
import { isReadable, loadRecoverable, type Recoverable } from "./events.ts";
import { listAllEvents, listTenantEvents, type PlanCursor } from "./listing.ts";
import { keepMatching } from "./matching.ts";
import { readPurges } from "./purges.ts";
import { type RecoveryCounts, type RecoveryRange } from "./store.ts";

/** A delivery to retry, create or cancel. See the table recovery_item. */
export interface PlanItem extends EventRef {
  readonly storedAt: bigint;
  readonly sequence: bigint;
  readonly mayRepeat: boolean;
}

/** One page of a plan. It may be empty although more follow. */
export interface PlanPage {
  readonly items: readonly (PlanItem & Pick<Recoverable, "existing">)[];
  /** Where the next page starts; undefined after the last. */
  readonly next: PlanCursor | undefined;
  /** What it read to find them. */
  readonly read: { readonly events: number; readonly payloadBytes: number };
}

/** Reads a limited number of rows, and returns what a recovery would do for them. It changes nothing. */
export function planPage(
  tx: Tx,
  store: EventStore<Tx>,
  subscription: SubscriptionRow,
  range: RecoveryRange,
  cursor: PlanCursor,
): Promise<PlanPage> {
  return range.mode in STATES_OF_MODE
    ? planDeliveries(tx, store, subscription, range, cursor)
    : planEvents(tx, store, subscription, range, cursor);
}

/** Returns the counts after these deliveries have been queued or cancelled. */
export function addToCounts(
  before: RecoveryCounts,
  items: readonly Pick<PlanPage["items"][number], "existing" | "mayRepeat">[],
): RecoveryCounts {
  let { retried, replayed, created, mayRepeat, cancelled } = before;
  for (const item of items) {
    const state = item.existing?.state;
    if (state === "PENDING" || state === "RETRYING") cancelled += 1n;
    else if (state !== undefined) retried += 1n;
    else if (item.mayRepeat) mayRepeat += 1n;
    else created += 1n;
    if (state === "DELIVERED") replayed += 1n;
  }
  return { retried, replayed, created, mayRepeat, cancelled };
}

async function planDeliveries(
  tx: Tx,
  store: EventStore<Tx>,
  subscription: SubscriptionRow,
  range: RecoveryRange,
  cursor: PlanCursor,
): Promise<PlanPage> {
  // A delivery is often cancelled because the subscription's filter no longer matches, so an undo always checks that.
  const readsEvents = range.filter !== "" || range.mode === "UNDO_CANCEL";
  const { found, next } = await listDeliveries(tx, subscription, range, cursor, readsEvents);
  const toItem = (each: ListedDelivery) => ({ ...each, sequence: each.existing.id, mayRepeat: false });
  if (!readsEvents) return { items: found.map(toItem), next, read: { events: 0, payloadBytes: 0 } };
  const visibility = await readVisibility(orm(tx), subscription.tenant ?? undefined);
  const readable = (await fetchOrHeld(tx, store, found)).flatMap((stored, index) =>
    isReadable(stored, visibility) ? { delivery: found[index]!, stored } : [],
  );
  const matching = await keepMatching(readable, subscription, range);
  const read = { events: found.length, payloadBytes: payloadBytesOf(found) };
  return { items: matching.map(({ delivery }) => toItem(delivery)), next, read };
}

async function planEvents(
  tx: Tx,
  store: EventStore<Tx>,
  subscription: SubscriptionRow,
  range: RecoveryRange,
  cursor: PlanCursor,
): Promise<PlanPage> {
  const visibility = await readVisibility(orm(tx), subscription.tenant ?? undefined);
  const { keys, next } = await (visibility.tenant === undefined
    ? listAllEvents(tx, store, range, cursor)
    : listTenantEvents(store, visibility, range, cursor));
  const found = await loadRecoverable(
    tx,
    store,
    { subscription: subscription.key, mode: range.mode, visibility },
    keys,
  );
  const mayRepeat = await readPurges(orm(tx), subscription);
  const items = (await keepMatching(found, subscription, range)).map(({ stored, ...event }) => ({
    ...event,
    sequence: stored.position.offset,
    mayRepeat: mayRepeat(event),
  }));
  return { items, next, read: { events: keys.length, payloadBytes: payloadBytesOf(found) } };
}

function payloadBytesOf(events: readonly EventRef[]): number {
  return events.reduce((sum, { dataSize }) => sum + dataSize, 0);
}
