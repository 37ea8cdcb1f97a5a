import { type ErasureQuery, type Matches, matchEvents } from "#core/erasures/erasure.ts";
import { occurredAt } from "#core/event-time.ts";
import { type FullKey } from "#core/store/writer.ts";

import { type Database } from "../db/pool.ts";
import { transaction } from "../db/tx.ts";
import { listHeld } from "../retention/held-events.ts";

/** The events of a page are read with their payloads. */
const PAGE_SIZE = 50;

/** Returns the matches among the next expired events that are held for a delivery, and where more may follow. */
export async function matchHeldEvents(
  db: Database,
  query: ErasureQuery,
  after: FullKey | undefined,
): Promise<Matches & { readonly next: FullKey | undefined }> {
  const held = await transaction(db, (tx) => listHeld(tx, after, PAGE_SIZE));
  const last = held[PAGE_SIZE - 1];
  return {
    ...matchEvents(query, held),
    next: last && { occurredAt: occurredAt(last), source: last.event.source, eventId: last.event.id },
  };
}
