import { readLogChoice } from "#event-store/log-choice.ts";
import { readControl } from "#postgres/consumers/control.ts";
import { isLockTimeout } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";
import { lockForMove, switchToKafka } from "#postgres/log/move.ts";
import { rejectCopy } from "#postgres/restores/copies.ts";
import { compareSchema, listMigrations } from "#postgres/schema/migrate.ts";
import { OperatorError } from "#runtime/service.ts";

import { checkContents, checkKafka, checkStopped, type Contents } from "./checks.ts";
import { command, countOf, type MoveContext } from "./context.ts";
import { copyDeadLetters } from "./dead-letters.ts";

// One transaction blocks appends, checks the log, points the dead letters at their copies, switches and deletes the log. So a
// move can stop anywhere, and leaves only Kafka's topics and those copies behind.

const LOCK_TIMEOUT_MS = 10_000;
const MOVED_ALREADY = "Kafka is this installation's event log already. Nothing was changed.";

/**
 * Prints the plan for moving the event log from PostgreSQL to Kafka, and carries it out if it is confirmed.
 *
 * @throws OperatorError with everything that prevents the move.
 */
export async function moveLog(
  context: MoveContext,
  { isConfirmed }: { readonly isConfirmed: boolean },
): Promise<void> {
  const { db, say } = context;
  await requireSchema(db);
  await rejectCopy(db.pool);
  if (await isOnKafka(db.pool)) return say(MOVED_ALREADY);
  const problems = [...(await checkStopped(context)), ...(await checkKafka(context))];
  // Without locks, which would hold up a running Weir.
  if (!isConfirmed || problems.length > 0) {
    const contents = await transaction(db, (tx) => checkContents(context, tx));
    say(describePlan(context, contents));
    refuse([...problems, ...contents.problems]);
    return say("Nothing was changed. To go ahead, add --yes.");
  }
  try {
    say(await transaction(db, (tx) => carryOut(context, tx), { lockTimeoutMs: LOCK_TIMEOUT_MS }));
  } catch (error) {
    if (!isLockTimeout(error)) throw error;
    refuse([
      `Another session uses the log's tables, such as pg_dump or ${command("log move")}. Wait for it.`,
    ]);
  }
}

/** Returns the report. */
async function carryOut(context: MoveContext, tx: Tx): Promise<string> {
  const { db, to, group, log, say } = context;
  await lockForMove(tx);
  if (await isOnKafka(tx)) return MOVED_ALREADY;
  const contents = await checkContents(context, tx);
  say(describePlan(context, contents));
  refuse(contents.problems);
  await to.ensureTopics(log);
  await copyDeadLetters(context, tx);
  // A supervisor may have started a process meanwhile.
  refuse([...(await checkStopped(context)), ...(await checkKafka(context))]);
  const { desired } = await readControl(db, group);
  await switchToKafka(tx);
  const resume = command(`consumers ${desired === "PAUSED" ? "resume" : "start"} ${group}`);
  const idle =
    desired === "RUNNING"
      ? ""
      : ` The persist workers stay ${desired.toLowerCase()} until you run ${resume}.`;
  return `Kafka is now this installation's event log. Next:
  1. Start the workers and servers with these WEIR_KAFKA_ and WEIR_TOPIC_ settings.${idle}
  2. Take a backup. Restoring an earlier backup would bring back the log in PostgreSQL.`;
}

function describePlan({ to }: MoveContext, { records, skipped, deadLetters }: Contents): string {
  const [events, letters] = to.topics;
  return [
    `1. Create the Kafka topics ${events.name} (${countOf(events.partitions, "partition")}) and ${letters.name}, unless they exist.`,
    `2. Copy ${countOf(deadLetters, "dead letter")} to ${letters.name}, where unresolved ones expire too.`,
    `3. Switch to Kafka, and delete the log in PostgreSQL with its ${countOf(records, "record")}. This cannot be undone.`,
    "   Stored events and deliveries stay as they are. Tail cursors expire.",
    ...(skipped === 0n
      ? []
      : [
          `   WARNING: The persist workers have skipped ${countOf(skipped, "record")}, which cannot be stored after the move.`,
        ]),
  ].join("\n");
}

function refuse(problems: readonly string[]): void {
  if (problems.length === 0) return;
  const list = problems.map((each) => `- ${each}`).join("\n");
  throw new OperatorError(`The event log stays in PostgreSQL. Fix this, and run the command again:\n${list}`);
}

async function isOnKafka(db: Pick<Tx, "query">): Promise<boolean> {
  const choice = await readLogChoice(db);
  if (choice === undefined)
    throw new OperatorError(
      `This database has no event log yet. To choose Kafka, run ${command("migrate")}.`,
    );
  return choice.kind === "kafka";
}

async function requireSchema(db: Database): Promise<void> {
  const { pending, unknown } = await compareSchema({ probes: db.pool });
  if (unknown.length > 0)
    throw new OperatorError(
      `A newer version of Weir has applied ${listMigrations(unknown)}. Use that version.`,
    );
  if (pending.length > 0)
    throw new OperatorError(`Run ${command("migrate")} first, with the settings that Weir runs with now.`);
}
