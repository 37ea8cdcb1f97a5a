import { formatBytes } from "#core/byte-size.ts";
import { readDatabaseSize } from "#postgres/db/health/size.ts";
import { openDoctorPool } from "#postgres/diagnose.ts";
import { readRuleInForce } from "#postgres/retention/confirmed-rule.ts";
import { readSizeTrend } from "#postgres/retention/sizes.ts";
import { type Config } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";

import { warnOfCapacity } from "../../server/accounting/capacity.ts";

/** Notes a database that nears its capacity, or that grows with neither a capacity nor a retention. */
export async function checkDisk({
  database,
  maintenance,
}: Pick<Config, "database" | "maintenance">): Promise<Finding[]> {
  await using db = openDoctorPool(database);
  // The PostgreSQL checks report a database that is unavailable or not migrated.
  const trend = await readSizeTrend(db).catch(() => undefined);
  if (trend === undefined) return [];
  const check = "Disk";
  const [warning] = await warnOfCapacity(db, trend, database.capacity);
  if (warning !== undefined) return [{ ...warning, check }];
  const growth =
    trend.bytesPerDay === undefined
      ? "its growth will be known when workers have run for four days"
      : `gains ${formatBytes(trend.bytesPerDay)} a day`;
  const message = `The database takes ${formatBytes(await readDatabaseSize(db))}, and ${growth}.`;
  // Before the migrations of an upgrade, there is no confirmed rule to read.
  const rule = await readRuleInForce(db, maintenance.retention).catch(() => maintenance.retention);
  const limit = database.capacity ?? trend.capacity ?? rule.age ?? rule.short ?? trend.retention;
  if (limit !== undefined) return [{ check, status: "ok", message }];
  const remedy =
    "To be warned before the disk is full, set WEIR_DATABASE_CAPACITY, such as to 10GB. To delete old events, set WEIR_RETENTION and WEIR_RETENTION_DROP=true.";
  return [{ check, status: "note", message: `Events are kept forever. ${message}`, remedy }];
}
