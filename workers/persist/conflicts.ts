import { type StoredEvent } from "#core/event.ts";
import { withNewIdentity } from "#event-log/dead-letters/conflicts.ts";
import { type Database } from "#postgres/db/pool.ts";
import { findOlderProcesses } from "#postgres/db/version-gate.ts";
import { type ApplyList } from "#postgres/erasures/list.ts";

/** The detail of a conflict's dead letter. */
export const CONFLICT_DETAIL: string =
  "A different event with the same source, id and time, or with the same idempotency key, is already stored. " +
  "A replay stores this one under a new id.";

const FEATURE = "idempotency keys, conflicts as dead letters and sources without ids";
/** Making sure that an older process runs takes too long to do it for every batch. */
const RECHECK_MS = 5_000;

/**
 * Creates the check that says which conflicts become dead letters. None does while an older process runs, which could not
 * decode the reason. Nor does a copy of a conflict that was erased, whose content must not come back (invariant 17).
 */
export function createConflictCheck(
  db: Database,
  applyErasures: ApplyList,
): (conflicts: readonly StoredEvent[]) => Promise<readonly boolean[]> {
  let recheckAt = 0;
  return async (conflicts) => {
    if (performance.now() >= recheckAt && (await findOlderProcesses(db.pool, FEATURE)).length > 0)
      recheckAt = performance.now() + RECHECK_MS;
    if (performance.now() < recheckAt) return conflicts.map(() => false);
    return (await applyErasures(conflicts.map(withNewIdentity))).map(
      ({ eraseTime }) => eraseTime === undefined,
    );
  };
}
