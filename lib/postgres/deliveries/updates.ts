import {
  type Attempt,
  type DeliveryProgress,
  type DeliveryState,
  type Transition,
} from "#core/deliveries/delivery.ts";
import { type Suspicion } from "#core/deliveries/isolation.ts";
import { type Subscription } from "#core/subscriptions/subscription.ts";

/** An unfinished delivery, as it was read. */
export interface QueuedDelivery extends DeliveryProgress {
  readonly id: bigint;
  readonly position: bigint;
  readonly orderKey: bigint | null;
  readonly source: string;
  readonly eventId: string;
  /**
   * When it joined the queue, in microseconds since 1970. A delivery that outlives the transaction that read it needs this,
   * because after a failover or a restore its id and position can be given to another.
   */
  readonly queuedAt?: bigint;
  /** When its age starts, in milliseconds since 1970. A delivery that may be retried needs this. */
  readonly ageFrom?: number;
}

/** SQL: a {@link QueuedRow}, from the row `delivery`. Its names differ from those of an event. */
export const QUEUED_COLUMNS = `delivery.id as delivery, position, order_key, delivery.source as event_source, event_id, state,
  attempt_count, schedule_start`;

/** A {@link QueuedDelivery} as PostgreSQL returns it. */
export interface QueuedRow {
  readonly delivery: string;
  readonly position: string;
  readonly order_key: string | null;
  readonly event_source: string;
  readonly event_id: string;
  readonly state: DeliveryState;
  readonly attempt_count: number;
  readonly schedule_start: number;
}

export function toQueuedDelivery(row: QueuedRow): QueuedDelivery {
  return {
    id: BigInt(row.delivery),
    position: BigInt(row.position),
    orderKey: row.order_key === null ? null : BigInt(row.order_key),
    source: row.event_source,
    eventId: row.event_id,
    state: row.state,
    attemptCount: row.attempt_count,
    scheduleStart: row.schedule_start,
  };
}

/** A delivery's next state, and the attempt that led to it. */
export interface DeliveryUpdate {
  readonly delivery: QueuedDelivery;
  readonly transition: Transition;
  readonly attempt?: Attempt | undefined;
  /** Only after an expired pull lease. */
  readonly suspicion?: Suspicion | undefined;
  /** True if the caller has the event, and it is not one of Weir's own. */
  readonly isUserEvent?: boolean;
}

/** Updates of one subscription's deliveries, in the order in which they happened. */
export interface QueueUpdates {
  readonly subscription: Pick<Subscription, "key" | "id">;
  readonly isPull?: boolean;
  readonly updates: readonly DeliveryUpdate[];
}
