import { type Attempt, withDelay } from "#core/deliveries/delivery.ts";
import { ownerOf } from "#core/subscriptions/name.ts";
import { type TenantLimits } from "#core/tenants/limits.ts";
import { WRITTEN_BYTES } from "#core/tenants/written-bytes.ts";

import { type Tx } from "../../db/tx.ts";
import { spendBudgets } from "../../tenants/budget.ts";
import { mayRepeat } from "../attempt-history.ts";
import { MAX_TEXT_BYTES } from "../transitions.ts";
import { type DeliveryUpdate, type QueueUpdates } from "../updates.ts";

// Charges a tenant's write budget for the attempts that the tenant causes: repeated failures, and recoveries. The operator
// decides how many events there are, so a delivery's first attempt and its final success are free. A recovery has already
// paid for one attempt of each delivery, so that attempt is charged here only if its texts exceed SHORT_TEXT_BYTES.

const SHORT_TEXT_BYTES = 256;

const QUEUED_AGAIN = "select id from delivery.delivery where id = any($1::int8[]) and queued_at > stored_at";

/**
 * Takes what repeated attempts write from their tenants' budgets, and delays the next retries of a tenant that has
 * overspent. It runs no statement for the operator's attempts, or for first attempts with short responses.
 */
export async function paceRetries<Queue extends QueueUpdates>(
  tx: Tx,
  queues: readonly Queue[],
  defaults: TenantLimits,
): Promise<readonly Queue[]> {
  const attempts = queues.flatMap(({ subscription, updates }) => {
    const tenant = ownerOf(subscription.id);
    if (tenant === undefined) return [];
    return updates.flatMap((update) =>
      update.attempt ? { tenant, update, textBytes: textBytesOf(update.attempt) } : [],
    );
  });
  const doubtful = attempts.filter(
    (each) => !hasFailedAgain(each.update) && each.textBytes > SHORT_TEXT_BYTES,
  );
  const queuedAgain = await findQueuedAgain(
    tx,
    doubtful.map(({ update }) => update.delivery.id),
  );
  const bytes = new Map<string, number>();
  for (const { tenant, update, textBytes } of attempts) {
    if (hasFailedAgain(update) || queuedAgain.has(update.delivery.id))
      bytes.set(tenant, (bytes.get(tenant) ?? 0) + WRITTEN_BYTES.attempt + textBytes);
  }
  const waits = await spendBudgets(tx, bytes, defaults);
  return queues.map((queue) => {
    const waitMs = waits.get(ownerOf(queue.subscription.id) ?? "");
    return waitMs ? { ...queue, updates: queue.updates.map((update) => delay(update, waitMs)) } : queue;
  });
}

function hasFailedAgain(update: DeliveryUpdate): boolean {
  return update.attempt?.outcome !== "SUCCEEDED" && mayRepeat(update);
}

function delay(update: DeliveryUpdate, waitMs: number): DeliveryUpdate {
  const { transition } = update;
  if (!hasFailedAgain(update)) return update;
  return { ...update, transition: withDelay(transition, Math.max(transition.delayMs ?? 0, waitMs)) };
}

/** The error counts twice, because it is stored both with the attempt and in its notice. */
function textBytesOf({ responsePreview, location, error }: Attempt): number {
  const size = (text = ""): number => Math.min(Buffer.byteLength(text), MAX_TEXT_BYTES);
  return size(responsePreview) + size(location) + 2 * size(error);
}

async function findQueuedAgain(tx: Tx, ids: readonly bigint[]): Promise<ReadonlySet<bigint>> {
  if (ids.length === 0) return new Set();
  const { rows } = await tx.query<{ id: string }>({ text: QUEUED_AGAIN, values: [ids] });
  return new Set(rows.map(({ id }) => BigInt(id)));
}
