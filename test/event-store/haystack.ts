import * as fc from "fast-check";

import { type StoredEvent } from "#core/event.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { type Filter } from "#core/filter/tree.ts";

import { sketchEvent } from "../support/postgres/fixture.ts";
import { filters, storedEvents } from "../support/event-store/filter-cases.ts";

/** How many events have the time {@link TIE}. */
export const TIED = 300;

const SPREAD = 600;

/** In the current month, for which a store may keep statistics. */
const MONTH_START = new Date().setUTCHours(0, 0, 0, 0) - (new Date().getUTCDate() - 1) * 86_400_000;

/** Not a whole millisecond. */
export const TIE: string = new Date(MONTH_START + 300 * 60_000 + 1).toISOString().replace("Z", "500Z");

/** Events to scan in parts: some of every kind, many that share one time, and many a minute apart. */
export async function haystack(): Promise<readonly StoredEvent[]> {
  const [varied = []] = await fc.sample(storedEvents(150), { numRuns: 1 });
  const plain = Array.from({ length: TIED + SPREAD }, (_, index) =>
    sketchEvent({
      id: `e${index}`,
      time: index < TIED ? TIE : new Date(MONTH_START + (index - TIED) * 60_000).toISOString(),
      extensions: new Map([["tags", index % 3 === 0 ? "red" : "blue"]]),
      partition: index % 4,
      offset: BigInt(1_000 + index),
    }),
  );
  return [...varied, ...plain];
}

/** Random filters, filters for the plain events of {@link haystack}, and none. */
export const haystackFilters: fc.Arbitrary<Filter | undefined> = fc.oneof(
  filters,
  fc
    .constantFrom('id = "*7"', "tags:red", 'tags:red id = "e1*"', `time = "${TIE}" id = "*0"`, "")
    .map(filterOf),
);
