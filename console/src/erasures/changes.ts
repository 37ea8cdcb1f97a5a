import { createStore } from "../lib/store.ts";

/** How often this page has seen erasures change the stored events. */
export interface ErasureChanges {
  /** Grows whenever an erasure starts, makes progress or ends. */
  readonly steps: number;
  /** Grows whenever an erasure ends. */
  readonly ends: number;
}

/** Whatever keeps the content of events outside the query cache must drop it when this changes. */
export const erasureChanges = createStore<ErasureChanges>({ steps: 0, ends: 0 });
