import { setImmediate } from "node:timers/promises";

import { type StoredEvent } from "#core/event.ts";
import { createEvaluator, type Evaluator } from "#core/filter/evaluate.ts";
import { examine } from "#core/filter/examine.ts";
import { parseStoredFilter } from "#core/filter/parse.ts";
import { selectionOf } from "#core/subscriptions/selection.ts";

import { type SubscriptionRow } from "../subscriptions/queue.ts";
import { type RecoveryRange } from "./store.ts";

/** How long filtering runs before it yields to the event loop, so that large payloads do not hold up storing and sending. */
const MAX_BUSY_MS = 3;

/**
 * Keeps the items whose events match a recovery's filter and its subscription's. A cancellation ignores the subscription's,
 * so that it finds what no longer matches, and so does the undo of one cancellation.
 */
export async function keepMatching<T extends { readonly stored: StoredEvent }>(
  items: readonly T[],
  subscription: SubscriptionRow,
  { mode, filter, undoes, snapshotAt, startedAt }: RecoveryRange,
): Promise<readonly T[]> {
  const evaluators = [
    toEvaluator(filter),
    createEvaluator(mode === "CANCEL" || undoes ? undefined : selectionOf(subscription)),
  ];
  const time = snapshotAt ?? startedAt;
  const now = time === undefined ? Date.now() : Number(time / 1_000n);
  const kept: T[] = [];
  let busySince = performance.now();
  for (const item of items) {
    const event = examine(item.stored);
    if (evaluators.every((matches) => matches(event, now))) kept.push(item);
    if (performance.now() - busySince < MAX_BUSY_MS) continue;
    await setImmediate();
    busySince = performance.now();
  }
  return kept;
}

function toEvaluator(text: string): Evaluator {
  const filter = parseStoredFilter(text);
  if (filter.ok) return createEvaluator(filter.value);
  throw new Error("This version of Weir cannot parse the recovery's filter. Upgrade it.");
}
