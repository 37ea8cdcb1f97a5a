import { type ReadRetention, type ShortRetention } from "#core/retention/rule.ts";
import { type ShortMaintenance, type Task } from "#core/store/maintenance.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { listProcesses } from "#postgres/db/version-gate.ts";
import { type Logger } from "#runtime/log.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

import { readMove } from "../../opensearch/catalog/move.ts";
import { analyzeDivided } from "./analyze.ts";
import { measureShortDays } from "./catalog.ts";
import { cleanUp } from "./cleanup.ts";
import { listExpiredDays, removeShortPeriod } from "./expire-short.ts";
import { createDays, dropExpiredParts, listOutdated, replacePartition } from "./layout.ts";

/** Options for {@link createShortRetention}. */
export interface ShortRetentionOptions {
  readonly db: Database;
  readonly telemetry: Telemetry;
  readonly log: Logger;
  readonly readRetention: ReadRetention;
}

/** The store's side of the short retention. */
export interface StoreShortRetention extends ShortMaintenance<Tx> {
  /** Keep the tables in line with the rule in force. They run without a rule too, because an earlier one may have left tables. */
  readonly tasks: readonly Task[];
  /** Whether the current partition must end early, because it has events and lacks a short part of the rule in force. */
  needsNewPartition(now: Date): Promise<boolean>;
}

/** See {@link StoreShortRetention}. */
export function createShortRetention({
  db,
  telemetry,
  log,
  readRetention,
}: ShortRetentionOptions): StoreShortRetention {
  /** Whether the events are being moved to OpenSearch. */
  const isMoving = async (): Promise<boolean> => (await readMove(db.pool)) !== undefined;
  let lastSkipped = "";

  /** Warns only if the days differ from the last time, because the tasks run every minute. */
  function warnAboutSkipped(days: readonly string[]): void {
    const which = listProcesses(days);
    if (days.length > 0 && which !== lastSkipped)
      log.warn(
        "Some days of the short retention have no table of their own, so they will expire more slowly",
        { which },
      );
    lastSkipped = which;
  }

  /** Gives the empty partitions the short parts of the rule, and no others. */
  async function replaceEmptyPartitions(rule: ShortRetention | undefined, now: number): Promise<void> {
    const sources = rule?.sources ?? [];
    const outdated = await listOutdated(db, sources, now);
    const empty = outdated.filter(({ hasEvents }) => !hasEvents);
    if (empty.length === 0 || (await isMoving())) return;
    for (const partition of empty) {
      const wasReplaced = await replacePartition(db, partition, rule, now);
      if (wasReplaced)
        log.info("Table partition replaced", { partition: partition.name, shortSources: sources.join(",") });
    }
  }

  async function prepare(time: Date): Promise<void> {
    const { short: rule } = await readRetention();
    const now = time.getTime();
    await replaceEmptyPartitions(rule, now);
    if (rule === undefined) return;
    warnAboutSkipped(await createDays(db, rule, now));
  }

  return {
    tasks: [
      { name: "preparing the short retention", everyMs: 0, run: prepare },
      { name: "analyzing partitions", everyMs: 0, run: () => analyzeDivided(db) },
    ],
    async needsNewPartition(time) {
      const { short: rule } = await readRetention();
      const [first] = await listOutdated(db, rule?.sources ?? [], time.getTime());
      const isCurrent = first !== undefined && first.from <= time.getTime();
      return isCurrent && first.lacksPart && first.hasEvents && !(await isMoving());
    },
    measureDays: () => measureShortDays(db),
    listExpired: async (sources, cutoff) =>
      (await isMoving()) ? [] : listExpiredDays(db, sources, cutoff.getTime()),
    async remove(period, preserve, signal) {
      const hadEvents = await removeShortPeriod(db, period, preserve, signal);
      if (!hadEvents) return;
      const before = new Date(period.before);
      log.info("The short retention removed events", { sources: period.sources.join(","), before });
      telemetry.count("weir.store.retention.partitions", { outcome: "dropped" });
    },
    async cleanUp(sources, cutoff, signal) {
      if (await isMoving()) return;
      await cleanUp(db, sources, cutoff, signal);
      await dropExpiredParts(db, sources, cutoff.getTime());
    },
  };
}
