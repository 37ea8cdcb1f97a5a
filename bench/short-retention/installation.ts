import { setTimeout as sleep } from "node:timers/promises";

import { ensureMonthlyPartition } from "#event-store/postgres/partitions/partitions.ts";
import { listAttachedParts } from "#event-store/postgres/retention/catalog.ts";

import { openBulkDatabase } from "../deliveries/platform.ts";
import { poll } from "../pipeline/measure.ts";
import { install, type Installation } from "../support/installation.ts";
import { currentVersion } from "../support/versions.ts";

/** Of the 40 sources in the benchmarks' events, these patterns match 22. */
export const SHORT_SOURCES = ["/acme/shops/1*", "/acme/shops/2*"] as const;

const LONG = { WEIR_RETENTION: "13mo", WEIR_RETENTION_DROP: "true" };
const SHORT = { WEIR_RETENTION_SHORT: "7d", WEIR_RETENTION_SHORT_SOURCES: SHORT_SOURCES.join(",") };
const END_CONNECTIONS = `select count(pg_terminate_backend(pid, 5000)) from pg_stat_activity
  where application_name like 'weir %' and application_name <> 'weir bench'`;

/** Starts `weir serve` with a year's table partitions, and with or without a short retention of a week. */
export async function installWith(retention: "long" | "long and short"): Promise<Installation> {
  await using stack = new AsyncDisposableStack();
  const settings = retention === "long" ? LONG : { ...LONG, ...SHORT };
  const weir = stack.use(await install(await currentVersion(), undefined, settings, { serve: true }));
  await using db = openBulkDatabase(weir.databaseUrl);
  const today = Temporal.Now.plainDateISO("UTC");
  for (let months = 1; months <= 12; months++)
    await ensureMonthlyPartition(db, today.subtract({ months }).toPlainYearMonth().toString());
  await poll(async () => retention === "long" || (await listAttachedParts(db.pool)).length > 0, 100);
  // A connection counts the tables when it opens, to limit its prepared statements.
  await weir.query(END_CONNECTIONS);
  await sleep(3_000);
  stack.move();
  return weir;
}
