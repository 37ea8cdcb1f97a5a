import { type Task } from "#core/store/maintenance.ts";
import { readDatabaseSize } from "#postgres/db/health/size.ts";
import { recordSize } from "#postgres/retention/sizes.ts";

import { type WorkerContext } from "../context.ts";

/** The task that measures the database, for the gauges and for the status. */
export function sizeTask({
  db,
  maintenance,
  telemetry,
  resources,
  config,
  readRetention,
}: WorkerContext): Task {
  const { capacity } = config.database;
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
    async run() {
      bytes = await readDatabaseSize(db);
      const { age, drop } = await readRetention();
      const retention = age && { age, drop, periods: (await maintenance.measurePeriods?.()) ?? [] };
      await recordSize(db, bytes, { capacity, retention });
    },
  };
}
