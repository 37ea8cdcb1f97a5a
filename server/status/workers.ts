import { misconfigurationsOf } from "#core/deliveries/misconfiguration.ts";
import { isMaintainMissing } from "#postgres/db/maintainers.ts";
import { type Database } from "#postgres/db/pool.ts";
import { listDeliveryWorkers } from "#postgres/deliveries/workers.ts";

import { type Problem } from "./problem.ts";

/** What is wrong on one worker is often wrong on all. */
const MAX_NAMED = 3;

/** Finds the workers that lack a secret key or have a wrong clock. */
export async function checkWorkers(database: Database, signal: AbortSignal): Promise<Problem[]> {
  const found = (await listDeliveryWorkers(database, signal)).flatMap(misconfigurationsOf);
  return Array.from(
    Map.groupBy(found, ({ part }) => part),
    ([part, alike]) => {
      const named = alike.slice(0, MAX_NAMED).map(({ message }) => message);
      const total = alike.length > MAX_NAMED ? [`${alike.length} workers are affected.`] : [];
      return {
        part,
        title: "A worker is misconfigured",
        detail: [...named, ...total, alike[0]!.remedy].join(" "),
      };
    },
  );
}

/** Finds that workers run, but none with the maintain role. Nothing else shows that until the disk is full. */
export async function checkMaintainRole(database: Database, signal: AbortSignal): Promise<Problem[]> {
  if (!(await isMaintainMissing(database, signal))) return [];
  const detail =
    "Retention, erasures, rollups and the creation of table partitions have stopped. Start a worker that has the role, or add maintain to WEIR_WORKER_ROLES.";
  return [{ part: "maintain role", title: "No worker has the maintain role", detail }];
}
