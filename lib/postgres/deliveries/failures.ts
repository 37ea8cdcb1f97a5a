import {
  type FailureSummary,
  mayBeOwnEvent,
  REPORT_DELAY_MS,
  summarizeFailures,
} from "#core/deliveries/failure-summary.ts";
import { WEIR_PRINCIPAL } from "#core/own-events.ts";
import { type EventWriter } from "#core/store/writer.ts";

import { bulkRows } from "../db/bulk-rows.ts";
import { replaceNul, truncateText } from "../db/encoding/text.ts";
import { type Tx } from "../db/tx.ts";
import { type DeliveryUpdate, type QueueUpdates } from "./updates.ts";

// Keeps each subscription's last error, and counts the failed deliveries to report.

const MAX_ERROR_BYTES = 1_024;

const SUMMARIES = bulkRows<FailureSummary & { readonly key: number }>({
  subscription: ["int4", ({ key }) => key],
  last_error_at: ["timestamptz", ({ attempt }) => attempt?.time],
  last_http_status: ["int2", ({ attempt }) => attempt?.httpStatus],
  last_error: ["text", ({ attempt }) => storable(attempt?.error)],
  unreported: ["int4", ({ count }) => count],
  unreported_reason: ["text", ({ reason }) => storable(reason)],
});

const RECORD = `
insert into delivery.failure_summary as stored (${SUMMARIES.names}, report_at)
select *, now() + interval '${REPORT_DELAY_MS} ms' from ${SUMMARIES.unnest}
on conflict (subscription) do update set
  last_error_at = coalesce(excluded.last_error_at, stored.last_error_at),
  last_http_status = case when excluded.last_error_at is null then stored.last_http_status else excluded.last_http_status end,
  last_error = case when excluded.last_error_at is null then stored.last_error else excluded.last_error end,
  unreported = stored.unreported + excluded.unreported,
  unreported_reason = coalesce(excluded.unreported_reason, stored.unreported_reason),
  report_at = case when stored.unreported = 0 then greatest(stored.report_at, excluded.report_at) else stored.report_at end`;

/** Stores what {@link summarizeFailures} finds among the updates. It runs no statement if that is nothing. */
export function recordFailures(tx: Tx, queues: readonly QueueUpdates[], changed: ReadonlySet<bigint>): void {
  const rows = queues.flatMap(({ subscription: { key }, isPull = false, updates }) => {
    const summary = summarizeFailures(updates, changed, isPull);
    return summary === undefined ? [] : { key, ...summary };
  });
  if (rows.length === 0) return;
  tx.defer({ name: "deliveries.record-failures", text: RECORD, values: SUMMARIES.values(rows) });
}

function storable(text: string | undefined): string | undefined {
  return text ? truncateText(replaceNul(text), MAX_ERROR_BYTES) : undefined;
}

/**
 * For a caller that has not read the events: looks up those of failed deliveries that have Weir's source, and
 * sets `isUserEvent` if a user sent them, so that the failures are reported. An expired event stays unmarked,
 * as does every event of a store without a join.
 */
export async function markUserEvents(
  tx: Tx,
  { join }: Pick<EventWriter<Tx>, "join">,
  updates: readonly DeliveryUpdate[],
): Promise<readonly DeliveryUpdate[]> {
  const doubtful = updates.filter((update) => update.transition.state === "FAILED" && mayBeOwnEvent(update));
  if (join === undefined || doubtful.length === 0) return updates;
  const event = join.byKey({
    time: "delivery.occurred_at",
    source: "delivery.source",
    id: "delivery.event_id",
  });
  const { rows } = await tx.query<{ id: string }>({
    text: `select delivery.id from delivery.delivery cross join lateral (${event}) as event
      where delivery.id = any($1::int8[]) and event.principal <> $2`,
    values: [doubtful.map(({ delivery }) => delivery.id), WEIR_PRINCIPAL],
  });
  const ofUsers = new Set(rows.map(({ id }) => BigInt(id)));
  return updates.map((update) =>
    ofUsers.has(update.delivery.id) ? { ...update, isUserEvent: true } : update,
  );
}
