import { type ErasureQuery, type Matches, matchEvents } from "#core/erasures/erasure.ts";
import { occurredAt } from "#core/event-time.ts";
import { type FullKey } from "#core/store/writer.ts";

import { type Database } from "../db/pool.ts";
import { transaction } from "../db/tx.ts";
import { listKeptEvents } from "../retention/kept-events.ts";

/** The events of a page are read with their payloads. */
const PAGE_SIZE = 50;

/** Returns the matches among the next expired events that are kept for a delivery, and where more may follow. */
export async function matchKeptEvents(
  db: Database,
  query: ErasureQuery,
  after: FullKey | undefined,
): Promise<Matches & { readonly next: FullKey | undefined }> {
  const kept = await transaction(db, (tx) => listKeptEvents(tx, after, PAGE_SIZE));
  const last = kept[PAGE_SIZE - 1];
  return {
    ...matchEvents(query, kept),
    next: last && { occurredAt: occurredAt(last), source: last.event.source, eventId: last.event.id },
  };
}
