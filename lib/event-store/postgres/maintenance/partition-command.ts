import { HOUR_MS } from "#core/time-units.ts";
import { createDatabase } from "#postgres/db/pool.ts";
import { readRuleInForce } from "#postgres/retention/confirmed-rule.ts";
import { loadConfig } from "#runtime/config.ts";
import { adoptLocalWeir } from "#runtime/local-weir.ts";
import { createLogger } from "#runtime/log.ts";

import { listDefaultPartitionMonths, ensureMonthlyPartition } from "../partitions/partitions.ts";

/** Generous, because a single statement moves all rows of a month. */
const STATEMENT_TIMEOUT_MS = HOUR_MS;
const OUTCOMES = {
  made: "made",
  attached: "is there already",
};
const MONTH = /^(?!0000)[0-9]{4}-(0[1-9]|1[0-2])$/;

// `weir partition 2024-01 2024-02` creates the table partitions for those months and moves their rows out of the
// default partition. Without arguments it lists the months that have rows in the default partition.
async function partition(months: readonly string[]): Promise<void> {
  const bad = months.filter((month) => !MONTH.test(month));
  if (bad.length > 0) throw new Error(`Invalid month: ${bad.join(", ")}. Use the format YYYY-MM.`);
  adoptLocalWeir();
  const config = loadConfig(["process", "database", "maintenance"]);
  const { logLevel: level, logFormat: format } = config.process;
  await using db = createDatabase({
    ...config.database,
    poolSize: 1,
    statementTimeoutMs: STATEMENT_TIMEOUT_MS,
    applicationName: "weir partition",
    logger: await createLogger({ name: "partition", level, format }),
  });
  if (months.length === 0) {
    const found = await listDefaultPartitionMonths(db);
    for (const { month, rows } of found) process.stdout.write(`${month} ${rows}\n`);
    process.stderr.write(
      found.length === 0
        ? "The default partition is empty, so there is nothing to move.\n"
        : "Each line is a month and its number of rows in the default partition. To move them, run: weir partition MONTH\n",
    );
  }
  const { age } = await readRuleInForce(db, config.maintenance.retention);
  for (const month of months) {
    const outcome = await ensureMonthlyPartition(db, month, age);
    process.stdout.write(`${month} ${OUTCOMES[outcome]}\n`);
    if (outcome === "made")
      process.stderr.write(
        `Created the table partition for ${month}, and moved any rows of that month out of the default partition.\n`,
      );
  }
}

try {
  await partition(process.argv.slice(2));
  process.exit(0);
} catch (error) {
  process.stderr.write(`${error instanceof Error ? error.message : String(error)}\n`);
  process.exit(1);
}
