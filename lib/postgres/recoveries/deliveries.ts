import { type DeliveryState } from "#core/deliveries/delivery.ts";
import { type QueueTimes } from "#core/deliveries/eligibility.ts";
import { selectableStates } from "#core/deliveries/selection.ts";
import { type EventRef, withinStep } from "#core/store/steps.ts";

import { and, type SQL, sql } from "../db/drizzle.ts";
import { encodeTimestamptz } from "../db/encoding/binary-format.ts";
import { INFINITE_MICROS, microsSql } from "../db/encoding/columns.ts";
import { type Tx } from "../db/tx.ts";
import { isSelected, readStatesWhere } from "../deliveries/summary/selection.ts";
import { leasesOf } from "../schema/delivery-lookups.ts";
import { IS } from "../schema/delivery-states.ts";
import { deliveries } from "../schema/tables/deliveries.ts";
import { contains, cutoffTimeOf } from "../subscriptions/cancellations.ts";
import { type SubscriptionRow } from "../subscriptions/queue.ts";
import { IS_PRIVATE } from "../subscriptions/restriction.ts";
import { CANCELLED_AT, wasCancelledBy } from "./cancellation-steps.ts";
import { SMALL_STEP_ROWS, STEP_ROWS } from "./events.ts";
import { type PlanCursor } from "./listing.ts";
import { type RecoveryRange } from "./store.ts";

type StatesByMode = Readonly<Partial<Record<RecoveryRange["mode"], readonly DeliveryState[]>>>;

const STATES: StatesByMode = {
  FAILED: ["FAILED"],
  UNDO_CANCEL: ["CANCELLED"],
  CANCEL: ["PENDING", "RETRYING"],
};

const SELECTED_STATES: StatesByMode = {
  FAILED: ["RETRYING", "FAILED"],
  ALL: ["RETRYING", "FAILED", "DELIVERED"],
  UNDO_CANCEL: ["CANCELLED"],
};

/**
 * The states of the deliveries that a recovery changes. It is undefined for one that goes through the stored events, which may
 * have no delivery yet.
 */
export function statesOf({ mode, selection }: RecoveryRange): readonly DeliveryState[] | undefined {
  return selection
    ? selectableStates(selection).filter((state) => SELECTED_STATES[mode]?.includes(state))
    : STATES[mode];
}

/** SQL: what the row `delivery` must meet besides its state, range and filter. Undefined if that is nothing. */
export function conditionOf(range: RecoveryRange): SQL | undefined {
  const { mode, selection, undoes, snapshotAt } = range;
  return and(
    selection ? isSelected(selection) : undefined,
    undoes ? wasCancelledBy(undoes) : undefined,
    snapshotAt && mode !== "CANCEL" ? wasRecoverableAt(range, snapshotAt) : undefined,
  );
}

const FIRST_ATTEMPT_END = `(
  select time + duration_ms * interval '1 ms' from delivery.attempt where attempt.delivery = delivery.id order by time limit 1)`;

/** SQL: the row `delivery`, which is in a state that the recovery changes, was in one at that time too. */
function wasRecoverableAt(range: RecoveryRange, micros: bigint): SQL {
  const time = sql.param(micros, deliveries.finishedAt);
  if (range.mode === "UNDO_CANCEL") return sql`${sql.raw(CANCELLED_AT)} <= ${time}`;
  const hadFinished = sql`delivery.finished_at <= ${time}`;
  if (!statesOf(range)!.includes("RETRYING")) return sql`(${hadFinished}) is true`;
  const wasRetrying = sql`greatest(delivery.queued_at, ${sql.raw(FIRST_ATTEMPT_END)}) <= ${time}`;
  return sql`case when ${hadFinished} then true when delivery.state = 'DELIVERED' then false else ${wasRetrying} end`;
}

/** A delivery, with the key of its event. */
export interface ListedDelivery extends EventRef, QueueTimes {
  readonly existing: { readonly id: bigint; readonly state: DeliveryState };
}

interface Row {
  readonly id: string;
  readonly state: DeliveryState;
  readonly created: string;
  readonly stored: string;
  readonly queued: string;
  readonly occurred: string;
  readonly finished: string;
  readonly cancelled: string | null;
  readonly source: string;
  readonly event_id: string;
  readonly data_size: number;
  readonly is_eligible: boolean;
}

// The states share one cursor, so a delivery that changes from pending to retrying between two pages is read once. A
// delivery that was cancelled during its lease counts as CANCELLED, although its row says so only once the lease has ended.
const PAGE = `
select id, listed_state as state, ${microsSql("created_at")} as created, ${microsSql("stored_at")} as stored, ${microsSql("queued_at")} as queued,
  ${microsSql("occurred_at")} as occurred, ${microsSql("coalesce(finished_at, cancelled_at, now())")} as finished,
  ${microsSql("cancelled_at")} as cancelled, source, event_id, data_size,
  not is_erased and not ${IS_PRIVATE} and listed_state = any($2::text[]) as is_eligible
from (
  select found.* from unnest($2::text[]) as wanted (state), lateral (
    select * from delivery.delivery
    where subscription = $1 and state = wanted.state and (created_at, id) > ($3::timestamptz, $4::int8)
      and created_at <= $5::timestamptz
    order by created_at, id limit $6
  ) as found
  union all
  select * from ${leasesOf("$1")}
  where 'CANCELLED' = any($2::text[]) and ${IS.cancelling} and (created_at, id) > ($3::timestamptz, $4::int8)
  order by created_at, id limit $6
) as delivery, lateral (select case when ${IS.cancelling} then 'CANCELLED' else state end as listed_state) as listed
order by created_at, id`;

/** Whether a recovery must read a delivery's event to know if it applies. */
export function needsEvent(range: RecoveryRange, queuedAt = 0n): boolean {
  const { mode, filter } = range;
  // The event of a cancelled delivery may have expired, or may no longer match the subscription's filter.
  return filter !== "" || mode === "UNDO_CANCEL" || (mode === "CANCEL" && queuedAt > cutoffTimeOf(range));
}

/**
 * Lists the next deliveries in a recovery's range that its mode can change. There may be none although more follow. If their
 * events must be read, the page also ends at a step's limit of payload bytes (`withinStep`).
 */
export async function listDeliveries(
  tx: Tx,
  { key, tenant }: SubscriptionRow,
  range: RecoveryRange,
  cursor: PlanCursor,
): Promise<{ readonly found: readonly ListedDelivery[]; readonly next: PlanCursor | undefined }> {
  const isCancel = range.mode === "CANCEL";
  const limit = isCancel || (needsEvent(range) && tenant !== null) ? SMALL_STEP_ROWS : STEP_ROWS;
  const [time = -INFINITE_MICROS, id = "0"] = cursor ?? [];
  const { selection } = range;
  // A delivery is created before it finishes.
  const createdBy = isCancel ? (range.passStartedAt ?? range.startedAt) : selection?.finishedUntil;
  const times = [BigInt(time), BigInt(createdBy ?? INFINITE_MICROS)];
  const [after, latest] = times.map(encodeTimestamptz);
  const { rows } = await tx.query<Row>({
    text: PAGE,
    values: [key, statesOf(range), after, id, latest, limit],
  });
  // The range and the condition are applied to the page, which could otherwise read any number of rows outside them.
  const condition = conditionOf(range);
  const selected =
    condition &&
    (await readStatesWhere(
      tx,
      rows.map((row) => BigInt(row.id)),
      condition,
    ));
  const inRange = rows.filter((row) => {
    if (selected?.has(BigInt(row.id)) === false) return false;
    const rowTimes = range.byFailureTime ? [row.finished, row.cancelled] : [row.occurred];
    return row.is_eligible && rowTimes.some((each) => each !== null && contains(range, BigInt(each)));
  });
  const listed = inRange.map(toListed);
  const found = listed.some(({ queuedAt }) => needsEvent(range, queuedAt)) ? withinStep(listed) : listed;
  const last = found.length < listed.length ? inRange[found.length - 1] : rows[limit - 1];
  return { found, next: last && [last.created, last.id] };
}

function toListed(row: Row): ListedDelivery {
  return {
    occurredAt: BigInt(row.occurred),
    source: row.source,
    eventId: row.event_id,
    dataSize: row.data_size,
    storedAt: BigInt(row.stored),
    queuedAt: BigInt(row.queued),
    existing: { id: BigInt(row.id), state: row.state },
  };
}
