import { type RetentionRule, shortDaysOf } from "#core/retention/rule.ts";
import { type RetentionPlan } from "#core/store/forecast.ts";
import { type Task } from "#core/store/maintenance.ts";
import { periodOfSize } from "#core/store/periods.ts";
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
      await recordSize(db, bytes, {
        capacity,
        retention: await measurePlan(maintenance, await readRetention()),
      });
    },
  };
}

async function measurePlan(
  store: WorkerContext["maintenance"],
  rule: RetentionRule,
): Promise<RetentionPlan | undefined> {
  if (rule.age === undefined && rule.short === undefined) return undefined;
  const days = (await store.short?.measureDays()) ?? [];
  const { short: shortPeriods = [], long = [] } = Object.groupBy(days, ({ pattern }) =>
    shortDaysOf(rule, pattern) === undefined ? "long" : "short",
  );
  if (rule.age === undefined) return { ...rule, periods: [], shortPeriods };
  // The days of a source that has lost its short retention go with their month.
  const leftOver = long.map(({ from, bytes }) => ({ ...periodOfSize(from, "month"), bytes }));
  const periods = [...((await store.measurePeriods?.()) ?? []), ...leftOver];
  return { ...rule, periods: periods.toSorted((a, b) => a.before - b.before), shortPeriods };
}
