import { ensureMonthlyPartition } from "#event-store/postgres/partitions/partitions.ts";
import { listAttachedParts } from "#event-store/postgres/short/catalog.ts";

import { openBulkDatabase } from "../deliveries/platform.ts";
import { poll } from "../pipeline/measure.ts";
import { install, type Installation } from "../support/installation.ts";
import { currentVersion } from "../support/versions.ts";

/** Of the 40 sources in the benchmarks' events, these patterns match 22. */
export const SHORT_SOURCES = ["/acme/shops/1*", "/acme/shops/2*"] as const;

const LONG = { WEIR_RETENTION: "13mo", WEIR_RETENTION_DROP: "true" };
const SHORT = { WEIR_RETENTION_SHORT: "7d", WEIR_RETENTION_SHORT_SOURCES: SHORT_SOURCES.join(",") };
/** A worker prepares the current month and three more. */
const DIVIDED_MONTHS = 4;

/** Starts `weir serve` with a year's table partitions, and with or without a short retention of a week. */
export async function installWith(retention: "long" | "long and short"): Promise<Installation> {
  await using stack = new AsyncDisposableStack();
  const settings = retention === "long" ? LONG : { ...LONG, ...SHORT };
  const weir = stack.use(await install(await currentVersion(), undefined, settings, { serve: true }));
  await using db = openBulkDatabase(weir.databaseUrl);
  const today = Temporal.Now.plainDateISO("UTC");
  for (let months = 1; months <= 12; months++)
    await ensureMonthlyPartition(db, today.subtract({ months }).toPlainYearMonth().toString());
  const parts = retention === "long" ? 0 : DIVIDED_MONTHS * SHORT_SOURCES.length;
  await poll(async () => (await listAttachedParts(db.pool)).length === parts, 100);
  stack.move();
  return weir;
}
