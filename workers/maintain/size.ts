import { type Task } from "#core/store/maintenance.ts";
import { readDatabaseSize } from "#postgres/db/health/size.ts";
import { recordSize } from "#postgres/retention/sizes.ts";

import { type WorkerContext } from "../context.ts";
import { createMeasurePlan } from "../retention/plan.ts";

/** The task that measures the database, for the gauges and for the status. */
export function sizeTask({ db, maintenance, telemetry, resources, config, store }: WorkerContext): Task {
  const { capacity } = config.database;
  const measurePlan = createMeasurePlan(db, maintenance, store);
  let bytes: bigint | undefined;
  // The last size stays after a failure, which a full disk may have caused.
  resources.use(
    telemetry.observe("weir.database.size", () => (bytes === undefined ? [] : [[{}, Number(bytes)]])),
  );
  if (capacity !== undefined)
    resources.use(telemetry.observe("weir.database.capacity", () => [[{}, capacity]]));
  return {
    name: "measuring the database",
    everyMs: 0,
    async run(_now, signal) {
      bytes = await readDatabaseSize(db);
      await recordSize(db, bytes, { capacity, retention: await measurePlan(signal) });
    },
  };
}
