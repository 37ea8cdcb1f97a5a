import { setImmediate } from "node:timers/promises";

import { createEvaluator } from "#core/filter/evaluate.ts";
import { examine } from "#core/filter/examine.ts";
import { parseStoredFilter } from "#core/filter/parse.ts";
import { type EventRef } from "#core/store/steps.ts";
import { type EventStore } from "#core/store/store.ts";

import { and, eq, sql } from "../db/drizzle.ts";
import { orm } from "../db/orm.ts";
import { type Tx } from "../db/tx.ts";
import { type SubscriptionRow } from "../subscriptions/queue.ts";
import { readVisibility } from "../event-types/public-types.ts";
import { deliveries } from "../schema/tables/deliveries.ts";
import { IS_PRIVATE } from "../subscriptions/restriction.ts";
import { loadRecoverable, type Recoverable, STEP_ROWS } from "./events.ts";
import { listAllEvents, listTenantEvents, type PlanCursor } from "./listing.ts";
import { readPurges } from "./purges.ts";
import { contains, type RecoveryCounts, type RecoveryRange } from "./store.ts";

/** A delivery to retry or create. See the table recovery_item. */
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

/** Filtering a page of large payloads would otherwise hold up storing and sending. */
const MAX_BUSY_MS = 3;

/** Reads a limited number of rows, and returns what a recovery would do for them. It changes nothing. */
export function planPage(
  tx: Tx,
  store: EventStore<Tx>,
  subscription: SubscriptionRow,
  range: RecoveryRange,
  cursor: PlanCursor,
): Promise<PlanPage> {
  return range.mode === "FAILED"
    ? planFailed(tx, subscription, range, cursor)
    : planEvents(tx, store, subscription, range, cursor);
}

/** Returns the counts after these deliveries have been queued. */
export function addToCounts(
  before: RecoveryCounts,
  queued: readonly Pick<PlanPage["items"][number], "existing" | "mayRepeat">[],
): RecoveryCounts {
  let { retried, replayed, created, mayRepeat } = before;
  for (const item of queued) {
    if (item.existing !== undefined) retried += 1n;
    else if (item.mayRepeat) mayRepeat += 1n;
    else created += 1n;
    if (item.existing?.state === "DELIVERED") replayed += 1n;
  }
  return { retried, replayed, created, mayRepeat };
}

async function planFailed(
  tx: Tx,
  { key }: SubscriptionRow,
  range: RecoveryRange,
  cursor: PlanCursor,
): Promise<PlanPage> {
  const { id, createdAt, finishedAt, storedAt, occurredAt, source, eventId, dataSize } = deliveries;
  const isLater =
    cursor && sql`(${createdAt}, ${id}) > (${sql.param(BigInt(cursor[0]!), createdAt)}, ${cursor[1]})`;
  const rows = await orm(tx)
    .select({
      createdAt,
      finishedAt,
      isPrivate: sql<boolean>`${sql.raw(IS_PRIVATE)}`,
      item: { sequence: id, storedAt, occurredAt, source, eventId, dataSize },
    })
    .from(deliveries)
    .where(and(eq(deliveries.subscription, key), eq(deliveries.state, "FAILED"), isLater ?? undefined))
    .orderBy(createdAt, id)
    .limit(STEP_ROWS);
  const last = rows[STEP_ROWS - 1];
  return {
    // The range is applied here, because in SQL one page could read any number of rows outside it.
    items: rows.flatMap(({ item, finishedAt: failedAt, isPrivate }) =>
      !isPrivate && contains(range, range.byFailureTime ? failedAt! : item.occurredAt)
        ? { ...item, mayRepeat: false, existing: { id: item.sequence, state: "FAILED" as const } }
        : [],
    ),
    next: last && [String(last.createdAt), String(last.item.sequence)],
    read: { events: 0, payloadBytes: 0 },
  };
}

async function planEvents(
  tx: Tx,
  store: EventStore<Tx>,
  subscription: SubscriptionRow,
  range: RecoveryRange,
  cursor: PlanCursor,
): Promise<PlanPage> {
  const filter = parseStoredFilter(subscription.filter);
  if (!filter.ok) throw new Error("This version of Weir cannot parse the subscription's filter. Upgrade it.");
  const matches = createEvaluator(filter.value);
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
  const items: PlanPage["items"][number][] = [];
  let busySince = performance.now();
  for (const { stored, ...event } of found) {
    if (matches(examine(stored), 0))
      items.push({ ...event, sequence: stored.position.offset, mayRepeat: mayRepeat(event) });
    if (performance.now() - busySince < MAX_BUSY_MS) continue;
    await setImmediate();
    busySince = performance.now();
  }
  const payloadBytes = found.reduce((sum, { dataSize }) => sum + dataSize, 0);
  return { items, next, read: { events: keys.length, payloadBytes } };
}
