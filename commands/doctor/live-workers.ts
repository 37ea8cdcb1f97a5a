import { findSilence } from "#postgres/consumers/silence.ts";
import { findRunningProcesses } from "#postgres/db/version-gate.ts";
import { openDoctorPool } from "#postgres/diagnose.ts";
import { isCopy } from "#postgres/restores/copies.ts";
import { findStartOfHold } from "#postgres/restores/hold.ts";
import { compareSchema } from "#postgres/schema/migrate.ts";
import { type Config } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";

import { formatWait } from "../../server/status/problem.ts";

/**
 * Reports that the workers that store events have frozen, crashed or lost the database, even if no event is waiting. It finds
 * nothing before the first start or after a shutdown.
 */
export async function checkLiveWorkers({
  database,
  workers,
}: Pick<Config, "database" | "workers">): Promise<Finding[]> {
  await using db = openDoctorPool(database);
  // The PostgreSQL checks report a database that is unavailable or not migrated.
  const silence = await findSilence(db, workers.persistGroup).catch(() => undefined);
  if (silence === undefined) return [];
  // Weir was shut down in good order, and the silent workers had crashed and been replaced before that.
  if (!silence.ownsPartition && (await findRunningProcesses(db.pool)).length === 0) return [];
  // An upgrade and a restore both have a step at which no worker should run yet.
  const { pending } = await compareSchema({ probes: db.pool });
  const isExpected =
    pending.length > 0 || (await isCopy(db.pool)) || (await findStartOfHold(db.pool)) !== undefined;
  return [
    {
      check: "Live workers",
      status: isExpected ? "note" : "problem",
      message: `No worker is alive to store events. The last heartbeat was ${formatWait(silence.seconds * 1_000)} ago, and its worker did not shut down.`,
      remedy: isExpected
        ? "Start a worker when the steps of the upgrade or the restore say so."
        : "Start or restart a worker that has the persist role. If one is running, check that it can reach PostgreSQL.",
    },
  ];
}
