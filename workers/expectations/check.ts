import { type Expectation, findOverdue } from "#core/expectations/follow-ups.ts";
import { parseMatch } from "#core/expectations/match.ts";
import { type EventStore } from "#core/store/store.ts";
import { formatSubscriptionName } from "#core/subscriptions/name.ts";
import { readStoredFilter, selectionOf } from "#core/subscriptions/selection.ts";
import { type FollowUpDestination, type Subscription } from "#core/subscriptions/subscription.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { type DueExpectation, recordFollowUps, takeDue } from "#postgres/deliveries/expectations.ts";
import { withQueue } from "#postgres/subscriptions/queue.ts";
import { noteStoredUntil } from "#postgres/subscriptions/silence.ts";

/** Where the deliveries and the events are. */
export interface CheckSources {
  readonly db: Database;
  readonly store: EventStore<Tx>;
}

/**
 * Judges each subscription's silence and one batch of its deliveries, and returns whether more are due. If one subscription fails,
 * it checks the others before it throws.
 *
 * @param storedUntil every event that was accepted before this time is stored, in milliseconds since 1970.
 */
export async function checkExpectations(
  sources: CheckSources,
  due: readonly DueExpectation[],
  storedUntil: number,
  signal: AbortSignal,
): Promise<boolean> {
  const errors: unknown[] = [];
  let hasMore = false;
  for (const { key, mayBeSilent, hasDueDeliveries } of due) {
    signal.throwIfAborted();
    try {
      if (mayBeSilent) await noteStoredUntil(sources.db, key, storedUntil);
      if (hasDueDeliveries && (await checkBatch(sources, key, storedUntil, signal))) hasMore = true;
    } catch (error) {
      errors.push(error);
    }
  }
  if (errors.length > 0) throw errors[0];
  return hasMore;
}

async function checkBatch(
  { db, store }: CheckSources,
  key: number,
  storedUntil: number,
  signal: AbortSignal,
): Promise<boolean> {
  const taken = await withQueue(db, key, async (locked) => ({
    expectation: expectationOf(locked.subscription),
    ...(await takeDue(locked, store, storedUntil)),
  }));
  if (taken === undefined) return false;
  const { expectation, deliveries, hasMore } = taken;
  if (deliveries.length === 0) return hasMore;
  const events = deliveries.map(({ stored }) => stored);
  const overdue = await findOverdue(store, expectation, events, signal);
  await withQueue(db, key, (locked) =>
    recordFollowUps(locked, deliveries, ({ stored }) => overdue.get(stored)),
  );
  return hasMore;
}

function expectationOf(subscription: Subscription): Expectation {
  const { id } = subscription;
  const destination = subscription.destination as FollowUpDestination;
  const match = parseMatch(destination.match);
  if (typeof match === "string")
    throw new Error(
      `This version of Weir cannot parse the match of ${formatSubscriptionName(id)}. Upgrade it.`,
    );
  return { selection: selectionOf(subscription), filter: readStoredFilter(id, destination.filter), match };
}
