import { parseArgs } from "node:util";

import { openStoreProvider, SEARCH_SETTINGS } from "#event-store/index.ts";
import { sessionSettingsOf } from "#event-store/installation.ts";
import { createDatabase } from "#postgres/db/pool.ts";
import { checkChosenDatabase } from "#postgres/schema/chosen-database.ts";
import { compareSchema, listMigrations } from "#postgres/schema/migrate.ts";
import { requireYes } from "#runtime/ask.ts";
import { adoptHostVariables, loadConfig, settingText, unknownVariables } from "#runtime/config.ts";
import { weirCommand } from "#runtime/installation.ts";
import { adoptLocalWeir } from "#runtime/local-weir.ts";
import { silentLogger } from "#runtime/log.ts";
import { OperatorError } from "#runtime/service.ts";
import { SETTINGS } from "#runtime/settings.ts";

import { confirmRetention } from "./confirm.ts";

// `weir retention confirm`. cli/platform/commands.ts has checked the arguments.

const STATEMENT_TIMEOUT_MS = 30_000;

/** Each kind of settings that can need consent has one of these. */
const PERIODS = [
  SETTINGS.maintenance.settings.retention,
  SETTINGS.maintenance.settings.retentionShort,
  SETTINGS.delivery.settings.expiryMs,
  SETTINGS.delivery.settings.failedMs,
];

async function run(): Promise<void> {
  const { values } = parseArgs({ options: { yes: { type: "boolean" }, only: { type: "string" } } });
  const config = loadConfig(["database", "opensearch", "maintenance", "delivery"]);
  for (const warning of unknownVariables()) process.stderr.write(`${warning}\n`);
  await using db = createDatabase({
    ...config.database,
    poolSize: 2,
    statementTimeoutMs: STATEMENT_TIMEOUT_MS,
    applicationName: "weir retention",
    settings: { ...SEARCH_SETTINGS, ...sessionSettingsOf(config.opensearch.cluster) },
    logger: silentLogger,
  });
  await checkChosenDatabase(db.pool, config.database.url);
  const { pending } = await compareSchema({ probes: db.pool });
  if (pending.length > 0)
    throw new OperatorError(
      `The database lacks ${listMigrations(pending)}. Run \`${weirCommand("migrate")}\` first.`,
    );
  await using provider = await openStoreProvider(config.opensearch.cluster);
  await confirmRetention({
    db,
    events: provider.storeOn(db),
    own: config.maintenance.retention,
    ownPeriods: config.delivery,
    hasOnlyDefaults: PERIODS.every((setting) => settingText(setting) === undefined),
    only: values.only,
    yes: values.yes,
    say: (text) => void process.stdout.write(`${text}\n`),
    ask: requireYes,
  });
}

try {
  adoptLocalWeir();
  adoptHostVariables();
  await run();
} catch (error) {
  // A failed connection to a name with several addresses has no message of its own.
  const cause: unknown = error instanceof AggregateError ? error.errors[0] : error;
  process.stderr.write(`${cause instanceof Error ? cause.message : String(cause)}\n`);
  process.exitCode = 1;
}
