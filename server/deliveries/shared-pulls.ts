import { type LocalPulls } from "#postgres/deliveries/fan-out.ts";
import { createQueueMemory, type QueueMemory } from "./queue-memory.ts";

/** What a server shares with the workers of its process, so that storing can answer its waiting pulls. */
export interface SharedPulls extends LocalPulls {
  readonly memory: QueueMemory;
}

export function createSharedPulls(): SharedPulls {
  const memory = createQueueMemory();
  return { memory, noteDue: (key) => memory.noteDue(key) };
}
