import { type DeliveryState } from "#core/deliveries/delivery.ts";
import { type StoredEvent } from "#core/event.ts";

import { encodeArray } from "../db/binary-format.ts";
import { type Tx } from "../db/tx.ts";
import { EVENT_COLUMNS, type EventRow, toStoredEvent } from "../store/event-row.ts";
import { IS_BLOCKED, parkBlocked } from "./ordering.ts";
import { type LockedQueue } from "./queue.ts";
import { finish, type QueuedDelivery } from "./transitions.ts";

/** A delivery that may be attempted now, with its event. */
export interface DueDelivery extends QueuedDelivery {
  readonly coalesceKey: string | null;
  readonly stored: StoredEvent;
}

/** The front of a queue. */
export interface DueBatch {
  readonly ready: readonly DueDelivery[];
  /** Some due deliveries wait for their key. Pass the batch to {@link clearObstacles}. */
  readonly hasBlocked: boolean;
  /** Due deliveries whose event is no longer stored. Pass the batch to {@link clearObstacles}. */
  readonly orphans: readonly QueuedDelivery[];
  /** The time until more may be due: 0 if the batch was cut off, undefined if nothing else is scheduled. */
  readonly nextDueMs: number | undefined;
  /** The subscription's revision in the same snapshot. */
  readonly revision: number | undefined;
}

/** A batch ends with the delivery that brings its payloads to this size. */
const MAX_BATCH_BYTES = 4 * 1024 * 1024;

interface Row extends Omit<EventRow, "topic"> {
  readonly revision: number | null;
  readonly next_due_ms: number | null;
  readonly delivery: string | null;
  readonly position: string;
  readonly order_key: string | null;
  readonly coalesce_key: string | null;
  readonly event_source: string;
  readonly event_id: string;
  readonly state: DeliveryState;
  readonly attempt_count: number;
  readonly schedule_start: number;
  readonly is_blocked: boolean;
  readonly total_bytes: number;
  /** Null if the event was not found or not looked up. */
  readonly topic: string | null;
}

const READ = `
select (select revision from delivery.subscription where key = $1),
  (select date_part('epoch', min(due_at) - statement_timestamp()) * 1000 from delivery.delivery
    where subscription = $1 and due_at > statement_timestamp()) as next_due_ms,
  due.id as delivery, position, order_key, coalesce_key, due.source as event_source, event_id, state, attempt_count,
  schedule_start, is_blocked, total_bytes, event.*
from (select) as one_row
left join (
  select *, ${IS_BLOCKED} as is_blocked,
    (sum(data_size) over (order by due_at, position rows unbounded preceding))::float8 as total_bytes
  from delivery.delivery
  where subscription = $1 and due_at <= statement_timestamp() and leased_at is null and id not in (select unnest($2::int8[]))
  order by due_at, position limit $3
) as due on total_bytes - due.data_size < ${MAX_BATCH_BYTES}
left join lateral (
  select ${EVENT_COLUMNS} from events.event
  where not is_blocked and occurred_at = due.occurred_at and source = due.source and id = due.event_id limit 1
) as event on true`;

/** Reads up to `limit` due deliveries of a subscription, longest due first, except those in `skip`. It changes nothing. */
export async function readDue(
  db: Pick<Tx, "query">,
  key: number,
  limit: number,
  skip: readonly bigint[] = [],
): Promise<DueBatch> {
  const { rows } = await db.query<Row>({
    name: "deliveries.due",
    text: READ,
    values: [key, encodeArray("int8", skip), limit],
  });
  const ready: DueDelivery[] = [];
  const orphans: QueuedDelivery[] = [];
  for (const row of rows) {
    if (row.delivery === null || row.is_blocked) continue;
    const delivery: QueuedDelivery = {
      id: BigInt(row.delivery),
      position: BigInt(row.position),
      orderKey: row.order_key === null ? null : BigInt(row.order_key),
      source: row.event_source,
      eventId: row.event_id,
      state: row.state,
      attemptCount: row.attempt_count,
      scheduleStart: row.schedule_start,
    };
    if (row.topic === null) orphans.push(delivery);
    else ready.push({ ...delivery, coalesceKey: row.coalesce_key, stored: toStoredEvent(row as EventRow) });
  }
  const { revision, next_due_ms: nextDueMs, delivery: first } = rows[0]!;
  const isCutOff =
    first !== null && (rows.length === limit || rows.some((row) => row.total_bytes >= MAX_BATCH_BYTES));
  return {
    ready,
    orphans,
    hasBlocked: rows.some((row) => row.is_blocked),
    nextDueMs: isCutOff ? 0 : (nextDueMs ?? undefined),
    revision: revision ?? undefined,
  };
}

/** Whether the batch has due deliveries that cannot be attempted. */
export function hasObstacles({ hasBlocked, orphans }: DueBatch): boolean {
  return hasBlocked || orphans.length > 0;
}

/** Takes the deliveries that cannot be attempted off the front of the queue. */
export async function clearObstacles(locked: LockedQueue, { hasBlocked, orphans }: DueBatch): Promise<void> {
  await finish(locked, orphans, { state: "FAILED", failureReason: "EVENT_REMOVED" });
  if (hasBlocked) await parkBlocked(locked);
}
