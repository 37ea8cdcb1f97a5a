import { type EventStore } from "#core/store/store.ts";
import { INFINITE_MICROS } from "#postgres/db/encoding/columns.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";
import { type PlanCursor } from "#postgres/recoveries/listing.ts";
import { addToCounts, planPage, type PlanPage, searchPage } from "#postgres/recoveries/plan.ts";
import { type RecoveryCounts, type RecoveryRange } from "#postgres/recoveries/store.ts";
import { type SubscriptionRow } from "#postgres/subscriptions/queue.ts";

import { warnOfPlan } from "./warnings.ts";

/** Says what a recovery or cancellation would do. It stops counting once `performance.now()` has passed `endsAt`. */
export async function planRecovery(
  db: Database,
  store: EventStore<Tx>,
  subscription: SubscriptionRow,
  range: RecoveryRange,
  { endsAt, signal }: { readonly endsAt: number; readonly signal?: AbortSignal },
): Promise<{ readonly counts: RecoveryCounts; readonly warnings: string[]; readonly truncated: boolean }> {
  let counts = { retried: 0n, replayed: 0n, created: 0n, mayRepeat: 0n, cancelled: 0n };
  let cursor: PlanCursor | undefined = null;
  let oldest: bigint = INFINITE_MICROS;
  const undone: bigint[] = [];
  do {
    signal?.throwIfAborted();
    const from: PlanCursor = cursor;
    const searched = await searchPage(db, store, subscription, range, from);
    const page: PlanPage = await transaction(db, (tx) =>
      planPage(tx, store, subscription, range, from, searched),
    );
    counts = addToCounts(range.mode, counts, page.items);
    for (const { occurredAt } of page.items) if (occurredAt < oldest) oldest = occurredAt;
    if (range.mode === "UNDO_CANCEL") undone.push(...page.items.map(({ sequence }) => sequence));
    cursor = page.next;
  } while (cursor !== undefined && performance.now() < endsAt);
  const truncated = cursor !== undefined;
  const mayChange = truncated || Object.values(counts).some((count) => count > 0n);
  const mayResend = counts.replayed > 0n || (truncated && range.mode === "ALL");
  return {
    counts,
    truncated,
    warnings: await warnOfPlan(db, subscription, range, { mayChange, mayResend, oldest, undone }),
  };
}
