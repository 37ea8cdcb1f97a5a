import { listIndexLosses } from "#event-store/index.ts";
import { type EventSources, hasUnresolvedLoss } from "#postgres/accounting/unresolved-losses.ts";
import { type Database } from "#postgres/db/pool.ts";

/**
 * Whether Weir knows of skipped or lost events that nobody has dealt with. The answer is the same for every caller and every
 * filter, because the types, tenants and times of the missing events are unknown.
 */
export async function mayHaveLostEvents(
  db: Database,
  sources: EventSources,
  signal: AbortSignal,
): Promise<boolean> {
  if (await hasUnresolvedLoss(db, sources, signal)) return true;
  return (await listIndexLosses(db.pool)).length > 0;
}
