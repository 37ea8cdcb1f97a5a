import { openEventLog } from "#event-log/open.ts";
import { openDoctorPool } from "#postgres/diagnose.ts";
import { type Config } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";
import { silentLogger } from "#runtime/log.ts";
import { eventLogKind } from "#runtime/settings/event-log/kind.ts";

import { judgeLog, type LossSources } from "../../server/accounting/losses.ts";
import { type GroupSnapshot, takeSnapshot } from "../../server/consumers/snapshot.ts";
import { createCheckpointAges } from "../../server/status/checkpoint-ages.ts";
import { type StatusFinding } from "../../server/status/finding.ts";
import { checkLosses } from "../../server/status/losses.ts";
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
    // The check of Kafka's topics reports a topic that was recreated there.
    const replaced = eventLogKind(config) === "kafka" ? [] : await findReplacedLog(sources, snapshot, signal);
    return [...replaced, ...findings].map((each) => ({ ...each, check: "Storing" }));
  } catch {
    // The other checks report a database or a log that is unavailable or not set up.
    return [];
  }
}

/** Reports a log that is not the one that the group has read. The group then stores nothing, but `findStalls` leaves that out. */
async function findReplacedLog(
  sources: LossSources,
  snapshot: GroupSnapshot,
  signal: AbortSignal,
): Promise<StatusFinding[]> {
  const { identity } = await judgeLog(sources, snapshot.checkpoints, snapshot.log?.ranges);
  if (identity !== "replaced") return [];
  const losses = await checkLosses(sources, snapshot, signal);
  return losses.filter(({ code }) => code === "TOPIC_REPLACED");
}
