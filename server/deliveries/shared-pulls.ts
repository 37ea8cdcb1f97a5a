import { type LocalPulls } from "#postgres/deliveries/fan-out.ts";
import { createHandovers, type Handovers } from "./handovers.ts";
import { createQueueMemory, type QueueMemory } from "./queue-memory.ts";

/** What a server shares with the workers of its process, so that storing can answer its waiting pulls. */
export interface SharedPulls extends LocalPulls {
  readonly memory: QueueMemory;
  readonly handovers: Handovers;
}

export function createSharedPulls(): SharedPulls {
  const memory = createQueueMemory();
  const handovers = createHandovers();
  return {
    memory,
    handovers,
    noteDue: (key) => memory.noteDue(key),
    reserve(key) {
      const terms = memory.handoverTerms(key);
      return terms && handovers.reserve(key, terms);
    },
  };
}
