import { type LocalPulls } from "#postgres/deliveries/fan-out.ts";
import { createHandovers, type Handovers } from "./handovers.ts";
import { createEmptyQueueCache, type EmptyQueueCache } from "./empty-queue-cache.ts";

/** What a server shares with the workers of its process, so that the persist worker can answer long polls. */
export interface SharedPulls extends LocalPulls {
  readonly emptyQueues: EmptyQueueCache;
  readonly handovers: Handovers;
}

export function createSharedPulls(): SharedPulls {
  const emptyQueues = createEmptyQueueCache();
  const handovers = createHandovers();
  return {
    emptyQueues,
    handovers,
    noteDue: (key) => emptyQueues.noteDue(key),
    reserve: (key) => handovers.reserve(key, emptyQueues.handoverTerms(key)),
  };
}
