import { type Attempt, type DeliveryProgress, type Transition } from "#core/deliveries/delivery.ts";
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
