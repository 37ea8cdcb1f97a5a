import { transaction } from "#postgres/db/tx.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";

import { openDatabase, sketchEvent } from "../postgres/fixture.ts";
import { type Weir } from "../weir.ts";

/** Makes every call with allow_partial check exactly 1,000 events, however fast the machine is. */
export const SLICE_ENV = { WEIR_SEARCH_PARTIAL_BUDGET: "0s" };

const COUNT = 3_500;
const NEWEST = Date.now() - 60_000;

/** A filter that no index serves. */
export const NEEDLE_FILTER = 'id = "*dle-*"';
/** The ids that it matches, newest first. The second thousand events have none. */
export const NEEDLES: readonly string[] = ["needle-10", "needle-2500", "needle-3400"];

/** The time of an event in milliseconds since 1970. Index 0 is the newest. */
export function timeOf(index: number): number {
  return NEWEST - index * 1_000;
}

/** Stores 3,500 events. All but the needles have the tag "hay". */
export async function storeHaystack({ databaseUrl }: Weir): Promise<void> {
  const events = Array.from({ length: COUNT }, (_, index) => {
    const name = NEEDLES.includes(`needle-${index}`) ? "needle" : "hay";
    return sketchEvent({
      id: `${name}-${index}`,
      subject: `${name}-${index}`,
      time: new Date(timeOf(index)).toISOString(),
      extensions: new Map([["tags", name]]),
      offset: BigInt(index),
    });
  });
  await using database = openDatabase(databaseUrl);
  await transaction(database, (tx) => insertEvents(tx, events));
}
