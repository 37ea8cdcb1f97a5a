import { formatBytes } from "#core/byte-size.ts";
import { formatUtcDay } from "#core/retention/wording.ts";
import { forecastFullDay, type Outlook, type RetentionPlan } from "#core/store/forecast.ts";
import { type Database } from "#postgres/db/pool.ts";
import { readDatabaseSize } from "#postgres/db/health/size.ts";
import { listShortParts } from "#postgres/retention/short-parts.ts";
import { readSizeTrend, type SizeTrend } from "#postgres/retention/sizes.ts";
import { weirCommand } from "#runtime/installation.ts";

import { noteKeptLonger } from "../retention/kept-longer.ts";
import { noteRemovals } from "../retention/schedule.ts";
import { type StatusFinding } from "../status/finding.ts";

const WARNING_PERCENT = 80;
const WORSE_PERCENTS = [90, 95];

/**
 * Warns of a database that nears its capacity, and notes when retention will free space.
 *
 * @param ownCapacity this process's setting. Without it, the workers' applies.
 */
export async function checkCapacity(
  database: Database,
  ownCapacity: number | undefined,
  signal?: AbortSignal,
): Promise<StatusFinding[]> {
  const trend = await readSizeTrend(database, signal);
  const { retention } = trend;
  const warnings = await warnOfCapacity(database, trend, ownCapacity, signal);
  if (retention === undefined) return warnings;
  const parts = retention.short === undefined ? [] : await listShortParts(database, signal);
  return [...warnings, ...noteRemovals(retention, parts, Date.now()), ...noteKeptLonger(retention)];
}

/** The warning of {@link checkCapacity} without its notes. It also works before the migrations of an upgrade. */
export async function warnOfCapacity(
  database: Database,
  trend: SizeTrend,
  ownCapacity: number | undefined,
  signal?: AbortSignal,
): Promise<StatusFinding[]> {
  const capacity = ownCapacity ?? trend.capacity;
  if (capacity === undefined) return [];
  const { retention, bytesPerDay = 0 } = trend;
  const bytes = Number(await readDatabaseSize(database, signal));
  return warnOfSize({ now: Date.now(), bytes, capacity, bytesPerDay, retention });
}

function warnOfSize(outlook: Outlook): StatusFinding[] {
  const { bytes, capacity, bytesPerDay, retention } = outlook;
  const percent = Math.floor((100 * bytes) / capacity);
  const fullDay = bytes < capacity ? forecastFullDay(outlook) : undefined;
  if (percent < WARNING_PERCENT && fullDay === undefined) return [];
  const forecast =
    fullDay === undefined
      ? ""
      : ` At ${formatBytes(bytesPerDay)} a day, it will be full around ${formatUtcDay(fullDay)}.`;
  const remedy = `Enlarge the disk and raise WEIR_DATABASE_CAPACITY, or ${remedyFor(retention)} for the workers to delete old events, and confirm that with \`${weirCommand("retention confirm")}\`.`;
  const message = `The database takes ${formatBytes(bytes)} of ${formatBytes(capacity)} (${percent}%).${forecast}`;
  return [
    {
      code: "DATABASE_FILLING",
      status: "warning",
      resource: "",
      level: WORSE_PERCENTS.filter((each) => percent >= each).length,
      title: "The database is filling up",
      message,
      remedy,
    },
  ];
}

function remedyFor(retention: RetentionPlan | undefined): string {
  if (retention?.short !== undefined)
    return "shorten WEIR_RETENTION_SHORT, or set or shorten WEIR_RETENTION,";
  if (retention === undefined) return "set WEIR_RETENTION and WEIR_RETENTION_DROP=true";
  return retention.drop
    ? "shorten WEIR_RETENTION"
    : "drop any detached partitions and set WEIR_RETENTION_DROP=true";
}
