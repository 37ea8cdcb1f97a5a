import { WEIR_SOURCE } from "#core/deliveries/change-events.ts";
import { describeFailure, type FailureReason, withoutReceiverText } from "#core/deliveries/delivery.ts";
import { WEIR_PRINCIPAL } from "#core/own-events.ts";
import { type EventWriter } from "#core/store/writer.ts";

import { encodeArray } from "../db/binary-format.ts";
import { replaceNul, truncateText } from "../db/text.ts";
import { type Tx } from "../db/tx.ts";
import { type DeliveryUpdate, type QueueUpdates } from "./transitions.ts";

// Keeps each subscription's last error, and counts the failed deliveries to report. Those of Weir's own events are left
// out: a report is such an event, so reports would never end.

const MAX_ERROR_BYTES = 1_024;

const REASONS: Readonly<Partial<Record<FailureReason, string>>> = {
  EXPIRED: "The delivery waited too long, and expired.",
  EVENT_REMOVED: "The event is no longer stored.",
};

// The report waits a second, so that it counts the rest of a burst too.
const RECORD = `
insert into delivery.failure_summary as stored
  (subscription, last_error_at, last_http_status, last_error, unreported, unreported_reason, report_at)
select *, now() + interval '1 s' from unnest($1::int4[], $2::timestamptz[], $3::int2[], $4::text[], $5::int4[], $6::text[])
on conflict (subscription) do update set
  last_error_at = coalesce(excluded.last_error_at, stored.last_error_at),
  last_http_status = case when excluded.last_error_at is null then stored.last_http_status else excluded.last_http_status end,
  last_error = case when excluded.last_error_at is null then stored.last_error else excluded.last_error end,
  unreported = stored.unreported + excluded.unreported,
  unreported_reason = coalesce(excluded.unreported_reason, stored.unreported_reason),
  report_at = case when stored.unreported = 0 then greatest(stored.report_at, excluded.report_at) else stored.report_at end`;

/**
 * Notes the failed attempts and failed deliveries among the updates. It runs no statement if there are none.
 *
 * @param changed the deliveries that the updates changed. The other updates are repeats, or came too late.
 */
export async function recordFailures(
  tx: Tx,
  queues: readonly QueueUpdates[],
  changed: ReadonlySet<bigint>,
): Promise<void> {
  const rows = queues.flatMap((queue) => summarize(queue, changed));
  if (rows.length === 0) return;
  const column = <T>(valueOf: (row: (typeof rows)[number]) => T): T[] => rows.map(valueOf);
  await tx.query({
    name: "deliveries.record-failures",
    text: RECORD,
    values: [
      column(({ key }) => key),
      encodeArray(
        "timestamptz",
        column(({ attempt }) => attempt?.time),
      ),
      column(({ attempt }) => attempt?.httpStatus),
      encodeArray(
        "text",
        column(({ attempt }) => storable(attempt?.error)),
      ),
      column(({ count }) => count),
      encodeArray(
        "text",
        column(({ reason }) => storable(reason)),
      ),
    ],
  });
}

function summarize(
  { subscription: { key }, isPull = false, updates }: QueueUpdates,
  changed: ReadonlySet<bigint>,
) {
  const attempt = updates.findLast((each) => each.attempt && each.attempt.outcome !== "SUCCEEDED")?.attempt;
  const failed = updates.filter(
    (update) =>
      update.transition.state === "FAILED" && changed.has(update.delivery.id) && !mayBeOwnEvent(update),
  );
  const last = failed.at(-1);
  if (attempt === undefined && last === undefined) return [];
  const reason = last?.attempt
    ? describeFailure(withoutReceiverText(last.attempt, isPull))
    : last && REASONS[last.transition.failureReason!];
  return [{ key, attempt, count: failed.length, reason }];
}

function storable(text: string | undefined): string | undefined {
  return text ? truncateText(replaceNul(text), MAX_ERROR_BYTES) : undefined;
}

/** Whether an update's event counts as one of Weir's own. Anyone can send its source, so only `isUserEvent` is certain. */
function mayBeOwnEvent({ delivery, isUserEvent }: DeliveryUpdate): boolean {
  return delivery.source === WEIR_SOURCE && isUserEvent !== true;
}

/**
 * Sets `isUserEvent` on the failures that need it, for a caller that has not read the events. It finds no event that has
 * expired or is in a store without a join.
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
