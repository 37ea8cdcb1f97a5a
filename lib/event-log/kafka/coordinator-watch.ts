import { MEMBERSHIP } from "./adapter.ts";
import { KafkaError } from "./errors.ts";

/** What a coordinator watch needs from a group member. */
export interface WatchedMember {
  /** The id of the broker to which the member sends its joins and heartbeats, if it has found one. */
  readonly coordinatorId: () => number | undefined;
  /** Asks any broker for the ids of the cluster's live brokers. */
  readonly brokerIds: () => Promise<readonly number[]>;
  readonly fail: (error: KafkaError) => void;
}

/** Watches a member's coordinator until it is disposed of. */
export interface CoordinatorWatch extends Disposable {
  /** Call when a join or a heartbeat has succeeded. */
  readonly answered: () => void;
}

/**
 * Fails a member whose coordinator is silent and has been removed from the cluster. No timeout can tell that soon enough,
 * because a healthy coordinator answers a join only when the rebalance ends.
 */
export function watchCoordinator({ coordinatorId, brokerIds, fail }: WatchedMember): CoordinatorWatch {
  let isChecking = false;
  const timer = setInterval(() => void check(), 2 * MEMBERSHIP.heartbeatMs);

  async function check(): Promise<void> {
    const id = coordinatorId();
    if (id === undefined || isChecking) return;
    isChecking = true;
    const live = await brokerIds().catch(() => undefined);
    isChecking = false;
    if (live?.includes(id) === false && coordinatorId() === id)
      fail(new KafkaError(`the group's coordinator, broker ${id}, is silent and has left the cluster`));
  }

  return { answered: () => void timer.refresh(), [Symbol.dispose]: () => clearInterval(timer) };
}
