import { type Outbox, RelayState } from "#gen/weir/admin/v1/outbox_pb.ts";
import { labelOf } from "../admin/values.tsx";
import { Badge } from "../ui/feedback.tsx";

/** Whether an outbox is being relayed. */
export function RelayBadge({ outbox }: { readonly outbox: Outbox }) {
  const { relayState } = outbox;
  if (isUnlisted(outbox)) return <Badge tone="danger">Not relayed</Badge>;
  if (relayState === RelayState.RUNNING) return <Badge tone="success">Relaying</Badge>;
  return <Badge tone="danger">{labelOf(RelayState, relayState)}</Badge>;
}

/** Why an outbox is not being relayed, or undefined if it is. */
export function relayProblemOf({ relayState, lastError, abandonedDatabases }: Outbox): string | undefined {
  if (relayState === RelayState.RUNNING)
    return abandonedDatabases.length > 0 ? "Its former database is not being relayed." : undefined;
  return lastError || "No worker with the relay role has reported in the last minute.";
}

/** Whether an outbox has left WEIR_OUTBOXES, so that its entries cannot be read. */
export function isUnlisted({ relayState, abandonedDatabases }: Outbox): boolean {
  return relayState === RelayState.UNAVAILABLE && abandonedDatabases.length > 0;
}

/** An outbox's counts, which are absent if it cannot be read. */
export function countsOf(outbox: Outbox): Partial<Pick<Outbox, "pending" | "poisoned">> {
  return outbox.relayState === RelayState.UNAVAILABLE ? {} : outbox;
}
