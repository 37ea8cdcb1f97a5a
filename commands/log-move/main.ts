import { HOUR_MS } from "#core/time-units.ts";
import { LOG_SETTINGS, openEventLog } from "#event-log/open.ts";
import { createDatabase } from "#postgres/db/pool.ts";
import { loadConfig } from "#runtime/config.ts";
import { createLogger } from "#runtime/log.ts";
import { OperatorError } from "#runtime/service.ts";
import { eventLogKind } from "#runtime/settings/event-log/kind.ts";

import { moveLog } from "./move.ts";

// `weir log move`. cli/platform/commands.ts has checked the arguments.

/** Generous, because it also limits how long the transaction may wait for the audit. */
const STATEMENT_TIMEOUT_MS = HOUR_MS;

async function run(): Promise<void> {
  const config = loadConfig(["process", ...LOG_SETTINGS, "producer", "workers"]);
  if (eventLogKind(config) !== "kafka")
    throw new OperatorError("Set WEIR_KAFKA_BROKERS to the cluster that the event log moves to.");
  const { logLevel: level, logFormat: format } = config.process;
  const log = await createLogger({ name: "log move", level, format });
  await using db = createDatabase({
    ...config.database,
    poolSize: 2,
    statementTimeoutMs: STATEMENT_TIMEOUT_MS,
    applicationName: "weir log move",
    logger: log,
  });
  await using from = await openEventLog({ ...config, kafka: { ...config.kafka, brokers: [] } }, log);
  await using to = await openEventLog(config, log);
  const say = (text: string): void => void process.stdout.write(`${text}\n`);
  const context = { db, from, to, group: config.workers.persistGroup, producer: config.producer, log, say };
  await moveLog(context, { isConfirmed: process.argv.includes("--yes") });
}

try {
  await run();
} catch (error) {
  process.stderr.write(`${error instanceof Error ? error.message : String(error)}\n`);
  process.exitCode = 1;
}
