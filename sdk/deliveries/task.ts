import { timestampMs } from "@bufbuild/protobuf/wkt";
import { type PlainEvent, toParsedEvent } from "../cloudevents/plain-event.ts";
import { type PullDeliveriesResponse, type PulledDelivery } from "../gen/weir/v1/delivery_pb.ts";
import type { SchemaOptions } from "../schemas/schema.ts";
import { RejectDelivery } from "./errors.ts";
import { type Lease } from "./leases/lease.ts";
import { type AttemptTrace } from "./tracing.ts";

/**
 * Where a pulled delivery is in its consumer.
 *
 * ```
 * blocked ◀─▶ waiting ◀─▶ running ──▶ reporting ──▶ ended
 *               ▲ ▼          ▼            ▲
 *             checking    abandoned ──────┘
 * ```
 *
 * A task that is waiting or blocked goes straight to "reporting" if it is given back. One that is running returns to
 * "waiting" if its batch has failed because of another event. An abandoned one whose lease is left to expire just ends.
 * When `stopTimeoutMs` has passed, a running task is "interrupted" on its way to "reporting".
 */
export type TaskState =
  /** Its handler has not begun. */
  | "waiting"
  /** The handler of an earlier attempt at the same delivery has not returned. */
  | "blocked"
  /** It has waited for so long that the consumer asks Weir whether it may still begin. */
  | "checking"
  | "running"
  /** Its handler has run out of time, but has not returned. */
  | "abandoned"
  /** Its handler was still running at `stopTimeoutMs`. Its lease is extended until it is given back. */
  | "interrupted"
  /** Its result is on its way to Weir. */
  | "reporting"
  | "ended";

/** A pulled delivery. Times are by `performance.now()`. Only the scheduler changes its state. */
export interface Task {
  readonly name: string;
  readonly pulled: PulledDelivery;
  readonly lease: Lease;
  readonly receivedAt: number;
  /** The task before it in its run. It may begin only after that one has succeeded, or in the same batch. */
  readonly previous: Task | undefined;
  /** Its group, if the subscription's groups take turns. Otherwise empty. */
  readonly group: string;
  readonly isIsolated: boolean;
  /** Whether the subscription lets a consumer hold more than it can begin, and give back what has waited. */
  readonly mayPrefetch: boolean;
  /** The size of its event's payload. */
  readonly bytes: number;
  /** When Weir accepted its event, in milliseconds since 1970. */
  readonly acceptedAt: number;
  /** False if its event does not fit its schema. It then fails in a call of its own, without reaching the handler. */
  isReadable(): boolean;
  /** Returns its event, or throws if that is not readable. Each call has a new one, because a handler may change it. */
  takeEvent(): PlainEvent;
  state: TaskState;
  /** When Weir last said that it may begin. */
  checkedAt: number;
  /** After its batch has failed, the first task of the part with which it is tried again. */
  part: Task | undefined;
  /** Whether the handler has been called with it. A task that succeeds without that was skipped by the inbox. */
  hasReachedHandler: boolean;
  hasSucceeded: boolean;
  /** The trace of a call that it has had to itself, in which its errors are reported. */
  trace: AttemptTrace | undefined;
}

/** Makes the tasks of a pull that has just returned. `leases[i]` belongs to its `deliveries[i]`. */
export function createTasks(
  response: PullDeliveriesResponse,
  leases: readonly Lease[],
  options: SchemaOptions,
  onInvalid?: "retry" | "reject",
): Task[] {
  const { deliveries, mayPrefetch } = response;
  const receivedAt = performance.now();
  const tasks: Task[] = [];
  for (const [index, pulled] of deliveries.entries()) {
    const { dataSize, receiveTime } = pulled.event!;
    function read(): PlainEvent {
      const event = toParsedEvent(pulled.event!, options);
      if (event.dataError === undefined) return event;
      throw onInvalid === "reject" ? new RejectDelivery(event.dataError) : new TypeError(event.dataError);
    }
    let unused: PlainEvent | undefined;
    let isReadable: boolean | undefined;
    tasks.push({
      name: pulled.name,
      pulled,
      lease: leases[index]!,
      receivedAt,
      previous: pulled.continuesRun ? tasks[index - 1] : undefined,
      group: pulled.group,
      isIsolated: pulled.isolated,
      mayPrefetch,
      bytes: Number(dataSize),
      acceptedAt: receiveTime === undefined ? Infinity : timestampMs(receiveTime),
      isReadable() {
        try {
          if (isReadable === undefined) [isReadable, unused] = [true, read()];
        } catch {
          isReadable = false;
        }
        return isReadable;
      },
      takeEvent() {
        const event = unused ?? read();
        unused = undefined;
        return event;
      },
      state: "waiting",
      checkedAt: receivedAt,
      part: undefined,
      hasReachedHandler: false,
      hasSucceeded: false,
      trace: undefined,
    });
  }
  return tasks;
}
