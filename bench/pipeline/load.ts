import { encodeBatchJson } from "#core/testing/encoders.ts";
import { encodeStructuredJson } from "#core/cloudevents/structured-json.ts";

import { createEvents, EVENTS_PER_SECOND, type Payloads } from "../persist/events.ts";

/** The events in one request. */
export const BATCH_EVENTS = 256;
const WARM_UP_BATCHES = 80;

/** The request bodies of a run. */
export interface Load {
  /** Stored before the clock starts, so that the code is compiled and the tables have statistics. */
  readonly warmUp: readonly Uint8Array[];
  readonly batches: readonly Uint8Array[];
  readonly single: Uint8Array;
}

/** Creates the request bodies for this many measured batches. */
export function createLoad(batches: number, payloads?: Payloads): Load {
  const take = createBatches(WARM_UP_BATCHES + batches, payloads);
  return {
    warmUp: take(WARM_UP_BATCHES),
    batches: take(batches),
    single: encodeStructuredJson(createEvents(0, 1, Date.now(), payloads)[0]!.event),
  };
}

/** Returns a function that creates the next request bodies, of `total` in all. The last event is from now. */
export function createBatches(total: number, payloads?: Payloads): (count: number) => readonly Uint8Array[] {
  const began = Date.now() - (total * BATCH_EVENTS * 1000) / EVENTS_PER_SECOND;
  let next = 0;
  return (count) =>
    Array.from({ length: count }, () =>
      encodeBatchJson(
        createEvents(next++ * BATCH_EVENTS, BATCH_EVENTS, began, payloads).map(({ event }) => event),
      ),
    );
}
