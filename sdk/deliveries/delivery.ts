import type { ConsumedDelivery } from "./handler.ts";
import type { Task } from "./task.ts";

const READ_SIGNAL = Symbol("readSignal");

/** An own property survives `{ ...delivery }`. All deliveries share this getter, because one for each would make them slow. */
const SIGNAL: PropertyDescriptor = {
  enumerable: true,
  get(this: { readonly [READ_SIGNAL]: () => AbortSignal }) {
    return this[READ_SIGNAL]();
  },
};

/** What the application sees of a task. Reading its signal, which is by default the lease's, adds the task to `watched`. */
export function toDelivery(task: Task, watched?: Set<Task>, signal?: AbortSignal): ConsumedDelivery {
  const { name, pulled, lease } = task;
  const readSignal = (): AbortSignal => (watched?.add(task), signal ?? lease.signal());
  const delivery = {
    name,
    attempt: pulled.attempt,
    isLastAttempt: pulled.lastAttempt,
    message: pulled.event!,
    [READ_SIGNAL]: readSignal,
  };
  return Object.defineProperty(delivery, "signal", SIGNAL) as typeof delivery & {
    readonly signal: AbortSignal;
  };
}
