import { HOUR_MS } from "#core/time-units.ts";
import { createDatabase, type Database } from "#postgres/db/pool.ts";
import { rejectCopy } from "#postgres/restores/copies.ts";
import { pendingMigrations } from "#postgres/schema/migrate.ts";
import { readExpectedRule, readRuleInForce } from "#postgres/retention/confirmed-rule.ts";
import { loadConfig } from "#runtime/config.ts";
import { weirCommand } from "#runtime/installation.ts";
import { createLogger } from "#runtime/log.ts";
import { OperatorError } from "#runtime/service.ts";

import { openCluster } from "./opensearch/cluster.ts";
import { assertRoomFor } from "./opensearch/diagnose-limits.ts";
import { assertCanBegin } from "./opensearch/setup.ts";
import { readStoreChoice } from "./installation.ts";
import { readLogChoice } from "./log-choice.ts";
import { lockMove, type Move, readMove } from "./opensearch/catalog/move.ts";
import { type DeadLetterEvents, formatCount, type MoveContext, oldStore } from "./move/context.ts";
import { cancelMove, cleanUp, copyAndVerify, switchStores, verifyAgain } from "./move/move.ts";

export { type DeadLetterEvents };

/** Generous, because one statement counts the events of a whole day. */
const STATEMENT_TIMEOUT_MS = HOUR_MS;
/** The lock, the switch, and the chunks that are being copied. */
const POOL_SIZE = 6;

const say = (line: string): void => void process.stdout.write(`${line}\n`);

const AFTER_SWITCH = `OpenSearch keeps the events of this installation. Next:
  1. Restart the workers with the WEIR_OPENSEARCH_ settings. Until then nothing is stored or delivered.
  2. Restart the servers with them, one at a time. Until then they accept events, but cannot read them.
  3. Run \`${weirCommand("audit")}\`, and take a snapshot of OpenSearch.
  4. Run \`${weirCommand("store clean")}\` to free PostgreSQL's space. Until then no new erasure completes.`;

/** Prints a plan, and returns whether to carry it out. */
function confirm(plan: string, flags: readonly string[]): boolean {
  const isConfirmed = flags.includes("--yes");
  say(isConfirmed ? plan : `${plan}\nNothing was changed. To go ahead, add --yes.`);
  return isConfirmed;
}

function describeSize({ events, bytes }: oldStore.TableSize): string {
  return `about ${formatCount(events)} events, which take ${formatCount(Math.ceil(bytes / 1e6))} MB in PostgreSQL`;
}

async function move(context: MoveContext, begun: Move | undefined, flags: readonly string[]): Promise<void> {
  const { indexPrefix, shards, replicas } = context.cluster.config;
  const copyOnly = flags.includes("--copy-only");
  if (begun === undefined) await assertCanBegin(context.cluster);
  const { short } = await readExpectedRule(context.db);
  if (short !== undefined) await assertRoomFor(context.cluster, context.db, short);
  const size = await oldStore.measureEvents(context.db);
  const plan = [
    `1. Copy ${describeSize(size)}, to the indices ${indexPrefix}-events-* (shards: ${shards}, replicas: ${replicas}).`,
    ...(begun === undefined ? [] : [`   ${formatCount(begun.copied)} are copied already.`]),
    "   Weir keeps running, but retention is suspended until the switch.",
    ...(short === undefined
      ? []
      : ["   The events of the short retention keep it, in an index for each item and day."]),
    "2. Verify the copy.",
    ...(copyOnly
      ? []
      : [
          "3. Switch to OpenSearch. This cannot be undone. Ingest continues, but no event is stored, delivered or read until you",
          "   restart the workers and servers with the WEIR_OPENSEARCH_ settings. To switch later, add --copy-only.",
        ]),
  ];
  if (!confirm(plan.join("\n"), flags)) return;
  await copyAndVerify(context, size.events);
  if (copyOnly)
    return say(`PostgreSQL is still the store. To switch, run \`${weirCommand("store move --yes")}\`.`);
  await switchStores(context, size.events);
  say(AFTER_SWITCH);
}

async function cancel(
  context: MoveContext,
  { indexPrefix, copied }: Move,
  flags: readonly string[],
): Promise<void> {
  const plan = `Delete the indices ${indexPrefix}-events-*, with the ${formatCount(copied)} events that were copied.`;
  if (!confirm(plan, flags)) return;
  await cancelMove(context);
  say("The move is cancelled. PostgreSQL is still the store, and retention continues.");
}

async function clean(
  db: Database,
  begun: Move | undefined,
  flags: readonly string[],
  verify: () => Promise<void>,
): Promise<void> {
  if (begun === undefined) return say("No move has left events in PostgreSQL.");
  if (!begun.isSwitched)
    throw new OperatorError(
      `PostgreSQL is still the store. Finish the move with \`${weirCommand("store move")}\`.`,
    );
  const plan = `Delete the old copy of ${describeSize(await oldStore.measureEvents(db))}.
Stop every server that still uses PostgreSQL's store first: it would find no events, instead of failing.`;
  if (!confirm(plan, flags)) return;
  if (!flags.includes("--accept-loss")) await verify();
  await cleanUp(db);
  say("The move is complete, and PostgreSQL's space is free.");
}

/** Runs `weir store` with these arguments, and prints what it does. The message of an error is for the operator. */
export async function runStoreCommand(
  [command, ...flags]: readonly string[],
  deadLetter: DeadLetterEvents,
): Promise<void> {
  const config = loadConfig(["process", "database", "opensearch", "maintenance"]);
  const { logLevel: level, logFormat: format } = config.process;
  await using db = createDatabase({
    ...config.database,
    poolSize: POOL_SIZE,
    statementTimeoutMs: STATEMENT_TIMEOUT_MS,
    applicationName: "weir store",
    logger: await createLogger({ name: "store", level, format }),
  });
  using lock = await lockMove(db);
  if ((await pendingMigrations({ probes: db.pool })).length > 0)
    throw new OperatorError(
      `Run \`${weirCommand("migrate")}\` first, with the settings that Weir runs with now.`,
    );
  await rejectCopy(db.pool);
  const begun = await readMove(db.pool);
  if (command === "clean") return await clean(db, begun, flags, () => withCluster(verifyAgain));
  if ((await readStoreChoice(db.pool)) !== undefined) {
    if (command === "cancel")
      throw new OperatorError("OpenSearch is the store already. That cannot be undone.");
    return say(begun === undefined ? "OpenSearch keeps the events already." : AFTER_SWITCH);
  }
  if (command === "cancel" && begun === undefined) return say("There is no move to cancel.");

  if ((await readLogChoice(db.pool))?.kind === "postgres")
    throw new OperatorError(
      `OpenSearch needs Kafka, and this installation's event log is in PostgreSQL. Run \`${weirCommand("log move")}\` first.`,
    );

  await withCluster((context) =>
    command === "cancel" ? cancel(context, begun!, flags) : move(context, begun, flags),
  );

  async function withCluster(work: (context: MoveContext) => Promise<void>): Promise<void> {
    const target = config.opensearch.cluster;
    if (target === undefined)
      throw new OperatorError("Set WEIR_OPENSEARCH_URL to the cluster that the events move to.");
    if (begun !== undefined && begun.indexPrefix !== target.indexPrefix)
      throw new OperatorError(
        `The move began with another prefix. Set WEIR_OPENSEARCH_INDEX_PREFIX=${begun.indexPrefix}.`,
      );
    await using cluster = await openCluster(target);
    await work({
      db,
      cluster,
      retention: (await readRuleInForce(db, config.maintenance.retention)).age,
      signal: lock.lost,
      say,
      deadLetter,
    });
  }
}
