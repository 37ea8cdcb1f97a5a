import { LOG_SETTINGS, openEventLog } from "#event-log/open.ts";
import { ConfigError, loadConfig } from "#runtime/config.ts";
import { createLogger } from "#runtime/log.ts";
import { eventLogKind } from "#runtime/settings/kafka/connection.ts";

import { prepare } from "./prepare.ts";

/** How long `npm run migrate` waits for services that are still starting, in milliseconds. */
const WAIT_MS = 60_000;

/** Prepares the database and the topics. Returns one line per error. */
async function setup(): Promise<readonly string[]> {
  try {
    const config = loadConfig(["process", "opensearch", ...LOG_SETTINGS, "maintenance"]);
    const { logLevel: level, logFormat: format } = config.process;
    const log = await createLogger({ name: "setup", level, format });
    await using eventLog = await openEventLog(config, log);
    return await prepare({
      databaseUrl: config.database.url,
      retention: config.maintenance.retention,
      opensearch: config.opensearch.cluster,
      takeOver: process.argv.includes("--take-over"),
      acceptLoss: process.argv.includes("--accept-loss"),
      eventLog,
      logKind: eventLogKind(config),
      waitMs: WAIT_MS,
      log,
    });
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    return [error.message];
  }
}

// `npm run migrate`
const errors = await setup();
for (const error of errors) process.stderr.write(`${error}\n`);
// Exit explicitly, in case a library left a timer or socket open.
process.exit(errors.length === 0 ? 0 : 1);
