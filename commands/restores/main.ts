import { parseArgs } from "node:util";

import { sessionSettingsOf } from "#event-store/installation.ts";
import { createDatabase } from "#postgres/db/pool.ts";
import { openOutboxDatabase } from "#postgres/outbox/database.ts";
import { findHold } from "#postgres/restores/hold.ts";
import { loadConfig } from "#runtime/config.ts";
import { adoptLocalWeir } from "#runtime/local-weir.ts";
import { createLogger } from "#runtime/log.ts";

import { readErasedList } from "./erased-list.ts";
import { hasOutstandingOutbox } from "./outboxes.ts";
import { holdRestored, releaseRestored, takeOverWithoutHold } from "./restore.ts";

// `weir restore`. cli/platform/commands.ts has checked the arguments.

/** Generous, because a database that was just restored has cold caches, and perhaps no statistics. */
const STATEMENT_TIMEOUT_MS = 300_000;
const INCOMPLETE = 4;

async function run(): Promise<string> {
  const { values } = parseArgs({
    options: {
      erased: { type: "string" },
      release: { type: "boolean" },
      yes: { type: "boolean" },
      "take-over": { type: "boolean" },
      "nothing-lost": { type: "boolean" },
    },
  });
  adoptLocalWeir();
  const config = loadConfig(["process", "database", "opensearch", "outbox", "maintenance"]);
  const { logLevel: level, logFormat: format } = config.process;
  const erased = values.erased === undefined ? undefined : await readErasedList(values.erased);
  const log = await createLogger({ name: "restore", level, format });
  await using db = createDatabase({
    ...config.database,
    poolSize: 1,
    statementTimeoutMs: STATEMENT_TIMEOUT_MS,
    applicationName: "weir restore",
    settings: sessionSettingsOf(config.opensearch.cluster),
    logger: log,
  });
  if (values.release === true) return await releaseRestored(db);
  if (values["nothing-lost"] === true) return await takeOverWithoutHold(db);
  await using stack = new AsyncDisposableStack();
  const pool = {
    applicationName: "weir restore",
    poolSize: 1,
    connectTimeoutMs: config.database.connectTimeoutMs,
    timeoutMs: STATEMENT_TIMEOUT_MS,
    log,
  };
  const outboxes = {
    databases: config.outbox.outboxes.map((each) => stack.use(openOutboxDatabase({ ...pool, ...each }))),
    outboxRetentionMs: config.outbox.retentionMs,
    eventRetention: config.maintenance.retention,
  };
  const request = {
    url: config.database.url,
    yes: values.yes === true,
    takeOver: values["take-over"] === true,
  };
  const report = await holdRestored(db, erased, outboxes, request);
  const hold = await findHold(db.pool);
  if (hold !== undefined && hasOutstandingOutbox(hold)) process.exitCode = INCOMPLETE;
  return report;
}

try {
  process.stdout.write(`${await run()}\n`);
} catch (error) {
  process.stderr.write(`${error instanceof Error ? error.message : String(error)}\n`);
  process.exitCode = 1;
}
