import { describeFailure, type FailureReason, withoutReceiverText } from "#core/deliveries/delivery.ts";
import { type Subscription } from "#core/subscriptions/subscription.ts";

import { encodeArray } from "../db/binary-format.ts";
import { and, eq, sql } from "../db/drizzle.ts";
import { orm } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { type Tx } from "../db/tx.ts";
import { addSubscriptionEvent } from "../deliveries/notices.ts";
import { mayBeOwnEvent } from "../deliveries/own-events.ts";
import { type LockedQueue, withQueue } from "../deliveries/queue.ts";
import { type QueueUpdates } from "../deliveries/transitions.ts";
import { replaceNul, truncateText } from "../persist/record-values.ts";
import { failureSummaries } from "../schema/tables/deliveries.ts";

// Keeps each subscription's last error, and publishes the events that say that it has a problem or has recovered. Every
// write holds the subscription's queue lock.

const MAX_ERROR_BYTES = 1_024;
const MAX_NOTIFIED_AT_ONCE = 100;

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

const IS_REPORT_DUE = "unreported > 0 and report_at <= now()";
const HAS_RECOVERED = `announced_at is not null and (
  select failing_since is null and last_success_at > announced_at and state <> 'DISABLED'
  from delivery.queue join delivery.subscription on key = queue.subscription where key = failure_summary.subscription)`;

const DUE = `
select subscription as key from delivery.failure_summary
where (unreported > 0 or announced_at is not null) and (${IS_REPORT_DUE} or ${HAS_RECOVERED})
limit ${MAX_NOTIFIED_AT_ONCE}`;

const TAKE_REPORT = `
update delivery.failure_summary set unreported = 0, report_at = now() + interval '1 h', announced_at = now()
from (select unreported as count from delivery.failure_summary where subscription = $1) as before
where subscription = $1 and ${IS_REPORT_DUE} returning count, unreported_reason as reason`;

const TAKE_RECOVERY = `
update delivery.failure_summary set announced_at = null, circuit_announced = false
where subscription = $1 and ${HAS_RECOVERED}`;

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

/**
 * Publishes that a subscription was disabled or that its circuit opened. A circuit that opens again before the
 * subscription has recovered is the same problem, and is not published again.
 */
export async function announceProblem(
  tx: Tx,
  { key, id }: Pick<Subscription, "key" | "id">,
  kind: "disabled" | "circuit_opened",
  reason: string,
): Promise<void> {
  const set = { announcedAt: sql`now()`, circuitAnnounced: kind === "circuit_opened" };
  const written = await orm(tx)
    .insert(failureSummaries)
    .values({ subscription: key, ...set })
    .onConflictDoUpdate({
      target: failureSummaries.subscription,
      set,
      setWhere: sql`not (${failureSummaries.circuitAnnounced} and excluded.circuit_announced)`,
    })
    .returning({ key: failureSummaries.subscription });
  if (written.length > 0) await addSubscriptionEvent(tx, { kind, subscription: id, reason });
}

/** Makes the next opening of the circuit a new problem. Call it when an operator closes the circuit. */
export async function forgetOpenedCircuit({ tx, subscription }: LockedQueue): Promise<void> {
  await orm(tx)
    .update(failureSummaries)
    .set({ circuitAnnounced: false })
    .where(and(eq(failureSummaries.subscription, subscription.key), failureSummaries.circuitAnnounced));
}

/** Queues a batch of the delivery_failed and recovered events that are due. Returns whether more may be due. */
export async function announceDue(db: Database): Promise<boolean> {
  const { rows } = await db.pool.query<{ key: number }>({ name: "deliveries.due-reports", text: DUE });
  for (const { key } of rows) await withQueue(db, key, announce);
  return rows.length === MAX_NOTIFIED_AT_ONCE;
}

async function announce({ tx, subscription: { key, id, deletedAt } }: LockedQueue): Promise<void> {
  if (deletedAt !== null) {
    await orm(tx).delete(failureSummaries).where(eq(failureSummaries.subscription, key));
    return;
  }
  const { rows } = await tx.query<{ count: number; reason: string }>({ text: TAKE_REPORT, values: [key] });
  if (rows[0] !== undefined)
    return addSubscriptionEvent(tx, { kind: "delivery_failed", subscription: id, ...rows[0] });
  const { rowCount } = await tx.query({ text: TAKE_RECOVERY, values: [key] });
  if (rowCount === 1)
    await addSubscriptionEvent(tx, {
      kind: "recovered",
      subscription: id,
      reason: "Deliveries succeed again.",
    });
}
