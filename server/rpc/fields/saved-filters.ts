import { Code } from "@connectrpc/connect";
import { parseStoredFilter } from "#core/filter/parse.ts";
import { conditionsOf, isTimestampComparison } from "#core/filter/tree.ts";
import { type Database } from "#postgres/db/pool.ts";
import { findOlderProcesses } from "#postgres/db/version-gate.ts";
import { toConnectError } from "../errors.ts";

/**
 * Checks that every running process could parse these filters once they are saved. Call it outside a transaction.
 *
 * @throws ConnectError if one uses `timestamp()` while an older release runs.
 */
export async function requireReadable(db: Database, ...texts: readonly string[]): Promise<void> {
  if (!texts.some(usesTimestamp) || (await findOlderProcesses(db.pool)).length === 0) return;
  throw toConnectError({
    code: Code.FailedPrecondition,
    reason: "UPGRADE_IN_PROGRESS",
    // A tenant can get this error, so it does not name the processes.
    message:
      "A filter with timestamp() cannot be saved while an older version of Weir is running, which could not read it. Try again when every server and worker has been upgraded.",
  });
}

function usesTimestamp(text: string): boolean {
  const parsed = parseStoredFilter(text);
  return parsed.ok && parsed.value !== undefined && conditionsOf(parsed.value).some(isTimestampComparison);
}
