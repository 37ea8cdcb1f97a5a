import { type ReadRetention } from "#core/retention/rule.ts";
import { type Age } from "#core/store/age.ts";
import { type StoreMaintenance } from "#core/store/maintenance.ts";
import { DAY_MS, HOUR_MS } from "#core/time-units.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { type Logger } from "#runtime/log.ts";

import { readMove } from "../../opensearch/catalog/move.ts";
import { listOffsets } from "../log/stored-offsets.ts";
import { countDetached, listPartitions } from "../partitions/catalog.ts";
import { endPartitionEarly } from "../partitions/end-early.ts";
import {
  countDefaultRows,
  countPartitionsAhead,
  endOfPartitions,
  ensurePartitions,
} from "../partitions/partitions.ts";
import { deleteTimelessKeys, removePartition, safeRetentionTime } from "../retention/expire-long.ts";
import { measurePartitions } from "../partitions/usage.ts";
import { createHistoryPartitions, type HistoryOptions } from "./history.ts";
import { createIndexTasks } from "./indexes.ts";
import { createIndexTerms } from "./merge-terms.ts";
import { createRollUp, type RollUpOptions } from "./roll-up.ts";
import { createShortRetention, type ShortRetentionOptions } from "../retention/short.ts";

/** Options for {@link createStoreMaintenance}. `intervalMs` is that of the rollups. */
export interface MaintenanceOptions
  extends RollUpOptions, Omit<HistoryOptions, "now">, Pick<ShortRetentionOptions, "readClock"> {
  /** The pool on which it creates the partitions that storing waits for. Default: `db`. */
  readonly storingDb?: Database;
  /** Decides the size of the partitions that are created in advance. */
  readonly readRetention: ReadRetention;
}

/** Looks after the table partitions, the rollups, the row groups and the term index. */
export function createStoreMaintenance(options: MaintenanceOptions): StoreMaintenance<Tx> {
  const { db, storingDb = db, telemetry, readRetention, readClock } = options;
  const log = options.log.scope("maintain");
  const history = createHistoryPartitions({
    ...options,
    db: storingDb,
    log: options.log.scope("partitions"),
  });
  const rollUp = createRollUp({ ...options, log });
  const short = createShortRetention({ db, telemetry, log, readClock });
  let seen: Readonly<Record<"defaultRows" | "ahead" | "detached", number>> | undefined;

  async function count(time: Date): Promise<void> {
    try {
      const [defaultRows, ahead, detached] = [
        await countDefaultRows(db),
        await countPartitionsAhead(db, time),
        await countDetached(db),
      ];
      if (defaultRows > 0 && defaultRows !== seen?.defaultRows) {
        log.error("The default partition has rows because the table partition for their time was missing", {
          rows: defaultRows,
        });
      }
      seen = { defaultRows, ahead, detached };
    } catch (error) {
      // Report no metrics rather than stale ones.
      seen = undefined;
      throw error;
    }
  }

  async function endEarly(time: Date): Promise<void> {
    const isMoving = (await readMove(db.pool)) !== undefined;
    const age = isMoving ? undefined : (await readRetention()).age;
    await endPartitionEarly(db, time, log, age);
  }

  return {
    prepare: history.prepare,
    retentionTime: (clock) => safeRetentionTime(db, clock),
    async listExpired(cutoff) {
      if ((await readMove(db.pool)) !== undefined) {
        log.warn("Retention is suspended while the events are moved to OpenSearch");
        return [];
      }
      await history.sweepBefore(cutoff);
      const partitions = await listPartitions(db.pool);
      return partitions.flatMap(({ from, before }) => (before <= cutoff.getTime() ? { from, before } : []));
    },
    listOffsets,
    measurePeriods: () => measurePartitions(db),
    short,
    async remove(period, removal, signal) {
      const removed = await removePartition(db, period, removal);
      if (removed === undefined) return;
      const { name: partition, outcome } = removed;
      log.info("Retention removed a table partition", { partition, outcome });
      if (outcome !== "empty") telemetry.count("weir.store.retention.partitions", { outcome });
      await deleteTimelessKeys(db, new Date(period.before), signal);
    },
    tasks: [
      {
        name: "creating partitions",
        everyMs: DAY_MS,
        run: async (time) => setUpStore(db, time, log, (await readRetention()).age),
        deadline: async (time) => (await endOfPartitions(db, time)) - DAY_MS,
      },
      { name: "ending a partition early", everyMs: HOUR_MS, run: endEarly },
      ...short.tasks,
      { name: "emptying the default partition", everyMs: 0, run: history.sweep },
      { name: "counting rows", everyMs: 0, run: count },
      ...createIndexTasks(db),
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
          seen ? [[{}, seen.ahead]] : [],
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

/** Prepares a migrated database for the events of the time around `now`. */
export async function setUpStore(db: Database, now: Date, log: Logger, retention?: Age): Promise<void> {
  const created = await ensurePartitions(db, now, retention);
  for (const partition of created) log.debug("Table partition created", { partition });
  if (created.length > 0) log.info("Table partitions created", { count: created.length });
}
