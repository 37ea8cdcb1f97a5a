import { type EventRef } from "#core/store/steps.ts";
import { type EventStore } from "#core/store/store.ts";

import { orm } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { type Tx } from "../db/tx.ts";
import { readCutoff } from "../subscriptions/cancellations.ts";
import { type SubscriptionRow } from "../subscriptions/queue.ts";
import { readVisibility } from "../event-types/public-types.ts";
import { fetchStoredOrKept } from "../retention/kept-events.ts";
import { listDeliveries, type ListedDelivery, needsEvent, statesOf } from "./deliveries.ts";
import { isReadable, loadRecoverable, type Recoverable } from "./events.ts";
import { listAllEvents, type Listed, listTenantEvents, type PlanCursor } from "./listing.ts";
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

/**
 * Runs the search that a page of a tenant's events needs, and returns undefined for any other page. A search takes its own
 * connections, so call this before the page's transaction begins.
 */
export async function searchPage(
  db: Database,
  store: EventStore<Tx>,
  { tenant }: SubscriptionRow,
  range: RecoveryRange,
  cursor: PlanCursor,
): Promise<Listed | undefined> {
  if (statesOf(range) !== undefined) return undefined;
  const visibility = await readVisibility(orm(db.pool), tenant ?? undefined);
  return visibility.tenant === undefined ? undefined : listTenantEvents(store, visibility, range, cursor);
}

/**
 * Reads a limited number of rows, and returns what a recovery would do for them. It changes nothing.
 *
 * @param searched what {@link searchPage} returned for this cursor.
 */
export function planPage(
  tx: Tx,
  store: EventStore<Tx>,
  subscription: SubscriptionRow,
  range: RecoveryRange,
  cursor: PlanCursor,
  searched: Listed | undefined,
): Promise<PlanPage> {
  return statesOf(range) !== undefined
    ? planDeliveries(tx, store, subscription, range, cursor)
    : planEvents(tx, store, subscription, range, cursor, searched);
}

/** Returns the counts after these deliveries have been queued or cancelled. */
export function addToCounts(
  mode: RecoveryRange["mode"],
  before: RecoveryCounts,
  items: readonly Pick<PlanPage["items"][number], "existing" | "mayRepeat">[],
): RecoveryCounts {
  let { retried, replayed, created, mayRepeat, cancelled } = before;
  for (const item of items) {
    const state = item.existing?.state;
    if (mode === "CANCEL") cancelled += 1n;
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
  const { found, next } = await listDeliveries(tx, subscription, range, cursor);
  const { toRead = [], certain = [] } = Object.groupBy(found, ({ queuedAt }) =>
    needsEvent(range, queuedAt) ? "toRead" : "certain",
  );
  const selected = [...certain, ...(await selectByEvent(tx, store, subscription, range, toRead))];
  return {
    items: selected.map((each) => ({ ...each, sequence: each.existing.id, mayRepeat: false })),
    next,
    read: { events: toRead.length, payloadBytes: payloadBytesOf(toRead) },
  };
}

async function selectByEvent(
  tx: Tx,
  store: EventStore<Tx>,
  subscription: SubscriptionRow,
  range: RecoveryRange,
  found: readonly ListedDelivery[],
): Promise<readonly ListedDelivery[]> {
  if (found.length === 0) return [];
  const visibility = await readVisibility(orm(tx), subscription.tenant ?? undefined);
  const cutoff = range.mode === "CANCEL" ? await readCutoff(tx, range) : undefined;
  const candidates = (await fetchStoredOrKept(tx, store, found)).flatMap((stored, index) => {
    const delivery = found[index]!;
    return isReadable(stored, visibility) && cutoff?.includes(delivery, stored) !== false
      ? { delivery, stored }
      : [];
  });
  return (await keepMatching(candidates, subscription, range)).map(({ delivery }) => delivery);
}

async function planEvents(
  tx: Tx,
  store: EventStore<Tx>,
  subscription: SubscriptionRow,
  range: RecoveryRange,
  cursor: PlanCursor,
  searched: Listed | undefined,
): Promise<PlanPage> {
  const visibility = await readVisibility(orm(tx), subscription.tenant ?? undefined);
  const { keys, next } = searched ?? (await listAllEvents(tx, store, range, cursor));
  const { mode, snapshotAt = null } = range;
  const found = await loadRecoverable(
    tx,
    store,
    { subscription: subscription.key, mode, snapshotAt, visibility },
    keys.filter(({ storedAt }) => snapshotAt === null || storedAt <= snapshotAt),
  );
  const mayRepeat = await readPurges(orm(tx), subscription);
  const items = (await keepMatching(found, subscription, range)).map(({ stored, ...event }) => ({
    ...event,
    sequence: stored.position.offset,
    mayRepeat: mayRepeat(event),
  }));
  // `mayRepeat` marks an event whose delivery retention may have removed. A catch-up begins with its subscription, so such
  // an event was stored since then, and got its delivery in the usual way. Retention removes only finished deliveries, so
  // the catch-up leaves the event out.
  const owed = range.isCatchUp ? items.filter((item) => !item.mayRepeat) : items;
  return { items: owed, next, read: { events: keys.length, payloadBytes: payloadBytesOf(found) } };
}

function payloadBytesOf(events: readonly EventRef[]): number {
  return events.reduce((sum, { dataSize }) => sum + dataSize, 0);
}
