import type { Event } from "../gen/weir/v1/event_pb.ts";
import type { ConsumedDelivery } from "./handler.ts";
import type { Task } from "./task.ts";

/** What the application sees of a task. Reading its signal adds the task to `watched`. */
export class Delivery implements ConsumedDelivery {
  /** An own property survives `{ ...delivery }`. All objects share the getter, because one for each would make them slow. */
  static readonly #SIGNAL: PropertyDescriptor = {
    enumerable: true,
    get(this: Delivery) {
      this.#watched?.add(this.#task);
      return this.#task.lease.signal();
    },
  };

  readonly name: string;
  readonly attempt: number;
  readonly message: Event;
  declare readonly signal: AbortSignal;
  readonly #task: Task;
  readonly #watched: Set<Task> | undefined;

  constructor(task: Task, watched?: Set<Task>) {
    this.name = task.name;
    this.attempt = task.pulled.attempt;
    this.message = task.pulled.event!;
    this.#task = task;
    this.#watched = watched;
    Object.defineProperty(this, "signal", Delivery.#SIGNAL);
  }
}
