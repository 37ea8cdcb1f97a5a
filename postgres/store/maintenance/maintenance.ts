import { type RetentionPlan, type StoreMaintenance } from "#core/store/maintenance.ts";
import { type Logger } from "#runtime/log.ts";

import { type Database } from "../../db/pool.ts";
import { countDefaultRows, countMonthsAhead, ensurePartitions } from "../partitions/partitions.ts";
import {
  countDetached,
  deleteTimelessKeys,
  retirePartitions,
  safeRetentionTime,
} from "../partitions/retention.ts";
import { createHistoryPartitions, type HistoryOptions } from "./history.ts";
import { createIndexTerms } from "./merge-terms.ts";
import { createRollUp, type RollUpOptions } from "./roll-up.ts";

/** Options for {@link createStoreMaintenance}. `intervalMs` is that of the rollups. */
export interface MaintenanceOptions extends RollUpOptions, Omit<HistoryOptions, "now"> {}

const DAY_MS = 86_400_000;

/** Looks after the monthly table partitions, the rollups, the row groups and the term index. */
export function createStoreMaintenance(options: MaintenanceOptions): StoreMaintenance {
  const { db, telemetry } = options;
  const log = options.log.scope("maintain");
  const history = createHistoryPartitions({ ...options, log: options.log.scope("partitions") });
  const rollUp = createRollUp({ ...options, log });
  let seen: Readonly<Record<"defaultRows" | "monthsAhead" | "detached", number>> | undefined;

  async function count(time: Date): Promise<void> {
    try {
      const [defaultRows, monthsAhead, detached] = [
        await countDefaultRows(db),
        await countMonthsAhead(db, time),
        await countDetached(db),
      ];
      if (defaultRows > 0 && defaultRows !== seen?.defaultRows) {
        log.error("The default partition has rows because the table partition for their month was missing", {
          rows: defaultRows,
        });
      }
      seen = { defaultRows, monthsAhead, detached };
    } catch (error) {
      // Report no metrics rather than stale ones.
      seen = undefined;
      throw error;
    }
  }

  async function expire(plan: RetentionPlan, signal: AbortSignal): Promise<void> {
    const retired = await retirePartitions(db, plan);
    for (const { name: partition, outcome } of retired) {
      if (outcome === "failed") continue;
      if (outcome === "needed") {
        const message =
          "An expired table partition is kept because its events may still be in Kafka or have deliveries";
        log.warn(message, { partition });
      } else {
        log.info("Retention removed a table partition", { partition, outcome });
        telemetry.count("weir.store.retention.partitions", { outcome });
      }
    }
    await deleteTimelessKeys(db, plan, signal);
    const failed = retired.find((each) => each.outcome === "failed");
    if (failed !== undefined) throw failed.error;
  }

  return {
    prepare: history.prepare,
    retentionTime: (clock) => safeRetentionTime(db, clock),
    expire,
    tasks: [
      { name: "creating partitions", everyMs: DAY_MS, run: (time) => setUpStore(db, time, log) },
      { name: "emptying the default partition", everyMs: 0, run: history.sweep },
      { name: "counting rows", everyMs: 0, run: count },
    ],
    upkeep: {
      get unhealthyReason() {
        return rollUp.unhealthyReason;
      },
      async run(signal) {
        using _rows = telemetry.observe("weir.store.default_partition.rows", () =>
          seen ? [[{}, seen.defaultRows]] : [],
        );
        using _ahead = telemetry.observe("weir.store.partitions.ahead", () =>
          seen ? [[{}, seen.monthsAhead]] : [],
        );
        using _detached = telemetry.observe("weir.store.partitions.detached", () =>
          seen ? [[{}, seen.detached]] : [],
        );
        await rollUp.run(signal);
      },
    },
    indexing: createIndexTerms({ db, telemetry, log: options.log.scope("index") }),
  };
}

/** Prepares a migrated database for the events of the months around `now`. */
export async function setUpStore(db: Database, now: Date, log: Logger): Promise<void> {
  for (const partition of await ensurePartitions(db, now)) log.info("Table partition created", { partition });
}
