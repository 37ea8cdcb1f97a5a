import { openEventLog } from "#event-log/open.ts";
import { openDoctorPool } from "#postgres/diagnose.ts";
import { type Config } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";
import { silentLogger } from "#runtime/log.ts";

import { takeSnapshot } from "../../server/consumers/snapshot.ts";
import { createCheckpointAges } from "../../server/status/checkpoint-ages.ts";
import { findStalls } from "../../server/status/storing.ts";

/** Reports accepted events that are not being stored, by the same rule as the status. It needs no running server. */
export async function checkStoring(
  config: Pick<Config, "database" | "kafka" | "topics" | "workers">,
): Promise<Finding[]> {
  await using db = openDoctorPool(config.database);
  // Everything uses one connection, because the database may have few slots left.
  const database = { ...db, probes: db.pool };
  const { signal } = new AbortController();
  try {
    await using log = await openEventLog(config, silentLogger, { open: () => database });
    const persist = { group: config.workers.persistGroup, topic: log.topics[0].name };
    const sources = { ...persist, database, admin: log.admin, clientId: log.clientId };
    const snapshot = await takeSnapshot(sources, persist.group, signal);
    const { findings } = await findStalls(
      sources,
      snapshot,
      await createCheckpointAges(database, persist)(signal),
    );
    return findings.map((each) => ({ ...each, check: "Storing" }));
  } catch {
    // The other checks report a database or a log that is unavailable or not set up.
    return [];
  }
}
