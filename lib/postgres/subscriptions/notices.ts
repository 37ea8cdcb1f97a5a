import { randomUUID } from "node:crypto";

import { type DeliveryChange, isReported, type SubscriptionEvent } from "#core/deliveries/change.ts";

import { orm } from "../db/orm.ts";
import { type Tx } from "../db/tx.ts";
import { notices } from "../schema/tables/deliveries.ts";

/** Queues changes for the delivery topics. One row holds all the changes of a statement. */
export function addChanges(tx: Tx, changes: readonly DeliveryChange[]): void {
  const reported = changes.filter(isReported);
  if (reported.length > 0)
    tx.defer({
      name: "notices.add-changes",
      text: "insert into delivery.notice (kind, body) values ('changes', $1)",
      values: [JSON.stringify(reported)],
    });
}

/** Queues a `weir.subscription.*` event for the events topic. */
export async function addSubscriptionEvent(tx: Tx, event: Omit<SubscriptionEvent, "id">): Promise<void> {
  const body = JSON.stringify({ id: randomUUID(), ...event } satisfies SubscriptionEvent);
  await orm(tx).insert(notices).values({ kind: "event", body });
}
