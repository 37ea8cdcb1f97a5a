import { type ShortRetention } from "#core/retention/rule.ts";
import { type ShortMaintenance, type ShortPeriod, type Task } from "#core/store/maintenance.ts";
import { HOUR_MS } from "#core/time-units.ts";
import { databaseTime } from "#postgres/db/clock.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { listProcesses } from "#postgres/db/version-gate.ts";
import { readExpectedRule } from "#postgres/retention/confirmed-rule.ts";
import { takeBackShortExpiry } from "#postgres/retention/short-parts.ts";
import { type Logger } from "#runtime/log.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

import { readMove } from "../../opensearch/catalog/move.ts";
import { endPartitionEarly } from "../partitions/end-early.ts";
import { analyzeDivided } from "./analyze.ts";
import { measureShortDays } from "./catalog.ts";
import { cleanUp, dropExpiredParts } from "./cleanup.ts";
import { createDays } from "./days.ts";
import { listExpiredDays, removeShortPeriod } from "./expire-short.ts";
import { listOutdated, updateParts } from "./layout.ts";

// lib/core/retention/expiry.ts follows one day of events through the files of this folder.
//
// The tables follow the confirmed rule and the database's clock, and not a worker's own settings or clock. Otherwise two workers
// that disagree would undo each other's changes for ever, each time with an exclusive lock.

/** Options for {@link createShortRetention}. */
export interface ShortRetentionOptions {
  readonly db: Database;
  readonly telemetry: Telemetry;
  readonly log: Logger;
  /** Returns the time in milliseconds since 1970. Default: the database's clock. */
  readonly readClock?: (() => Promise<number>) | undefined;
}

/** The store's side of the short retention. */
export interface StoreShortRetention extends ShortMaintenance<Tx> {
  /** Keep the parts in line with the confirmed rule. They run without a rule too, because an earlier one may have left parts. */
  readonly tasks: readonly Task[];
}

/** Logs and counts the removal of a period. */
export function reportShortRemoval(
  { log, telemetry }: Pick<ShortRetentionOptions, "log" | "telemetry">,
  period: ShortPeriod,
): void {
  const before = new Date(period.before);
  log.info("The short retention removed events", { sources: period.sources.join(","), before });
  telemetry.count("weir.store.retention.partitions", { outcome: "dropped" });
}

/** See {@link StoreShortRetention}. */
export function createShortRetention({
  db,
  telemetry,
  log,
  readClock = async () => Number((await databaseTime(db.pool)) / 1_000n),
}: ShortRetentionOptions): StoreShortRetention {
  /** Whether the events are being moved to OpenSearch. */
  const isMoving = async (): Promise<boolean> => (await readMove(db.pool)) !== undefined;
  let lastSkipped = "";
  let lastAttempt: { readonly sources: string; readonly time: number } | undefined;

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

  /** Gives the partitions the short parts of the rule, as far as they can gain them. Returns whether the current one cannot. */
  async function updatePartitions(rule: ShortRetention | undefined, now: number): Promise<boolean> {
    const sources = rule?.sources ?? [];
    const outdated = await listOutdated(db, sources, now);
    if (outdated.length === 0 || (await isMoving())) return false;
    let isCurrentBlocked = false;
    for (const partition of outdated) {
      const { hasChanged, isBlocked } = await updateParts(db, partition, sources);
      if (hasChanged)
        log.info("Table partition changed", { partition: partition.name, shortSources: sources.join(",") });
      if (isBlocked && partition.from <= now) isCurrentBlocked = true;
    }
    return isCurrentBlocked;
  }

  /** An attempt reads the whole partition, so it is repeated only after an hour, or for another rule. */
  async function endCurrentPartition(rule: ShortRetention, now: number): Promise<void> {
    const sources = rule.sources.join();
    if (lastAttempt?.sources === sources && Math.abs(now - lastAttempt.time) < HOUR_MS) return;
    await endPartitionEarly(db, new Date(now), log, undefined, true);
    // An attempt that throws has left its constraint behind, and must be repeated soon.
    lastAttempt = { sources, time: now };
    await updatePartitions(rule, now);
  }

  async function prepare(): Promise<void> {
    const { short: rule } = await readExpectedRule(db);
    const now = await readClock();
    await takeBackShortExpiry(db, now);
    const isBlocked = await updatePartitions(rule, now);
    if (rule === undefined) return;
    if (isBlocked) await endCurrentPartition(rule, now);
    warnAboutSkipped(await createDays(db, rule, now));
  }

  return {
    tasks: [
      { name: "preparing the short retention", everyMs: 0, run: prepare },
      { name: "analyzing partitions", everyMs: 0, run: () => analyzeDivided(db) },
    ],
    measureDays: () => measureShortDays(db),
    listExpired: async (rule, now) => ((await isMoving()) ? [] : listExpiredDays(db, rule, now.getTime())),
    async remove(period, { preserve }, signal) {
      const hadEvents = await removeShortPeriod(db, period, preserve, signal);
      if (hadEvents) reportShortRemoval({ log, telemetry }, period);
    },
    async cleanUp(sources, cutoff, signal) {
      if (await isMoving()) return;
      await cleanUp(db, sources, cutoff, signal);
      await dropExpiredParts(db, sources, cutoff.getTime());
    },
  };
}
