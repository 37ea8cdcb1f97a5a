import { type Topic } from "#event-log/topics.ts";
import { openStoreProvider } from "#event-store/index.ts";
import { accountFor, readConsumedPartitions } from "#postgres/accounting/log-audit.ts";
import { listLossPeriods } from "#postgres/accounting/loss-periods.ts";
import { isDifferentLog } from "#postgres/consumers/claims.ts";
import { readControl } from "#postgres/consumers/control.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { findRunningProcesses, listProcesses } from "#postgres/db/version-gate.ts";
import { findUnfinished } from "#postgres/erasures/erasures.ts";
import { findStoringGroup } from "#postgres/log/move.ts";

import { command, countOf, type MoveContext } from "./context.ts";
import { countDeadLetters, hasOnlyOwnCopies } from "./dead-letters.ts";

// Each check returns the problems that it finds: what prevents the move, and what to do about it.

/** What the log in PostgreSQL holds. */
export interface Contents {
  /** The records of the events topic, and how many of them an operator has skipped. */
  readonly records: bigint;
  readonly skipped: bigint;
  /** The dead letters to copy. */
  readonly deadLetters: number;
  readonly problems: readonly string[];
}

const NEVER = new AbortController().signal;
const START = "Start the workers without WEIR_KAFKA_BROKERS";

/** Checks that no server or worker runs. */
export async function checkStopped({ db }: MoveContext): Promise<string[]> {
  const running = await findRunningProcesses(db.pool);
  if (running.length === 0) return [];
  return [
    `Weir is running: ${listProcesses(running)}. Stop the servers, and then the workers once ${command("status")} shows no lag.`,
  ];
}

/** Checks that nobody else uses Kafka's topics or the group, and that the partition counts fit. Topics that do not exist are fine. */
export async function checkKafka(context: MoveContext): Promise<string[]> {
  const { admin, topics } = context.to;
  const [events, deadLetters] = topics;
  const problems: string[] = [];
  const ranges = (await admin.hasTopic(events.name)) ? await admin.logRanges(events.name) : [];
  // A topic whose records have expired may be that of another installation.
  if ([...ranges.values()].some(({ end }) => end > 0n))
    problems.push(
      `Kafka's topic ${events.name} is not empty, or has had records. Delete it, or set WEIR_TOPIC_EVENTS to a new name.`,
    );
  else problems.push(...(await checkPartitions(context, events, "WEIR_TOPIC_EVENTS")));
  if (!(await hasOnlyOwnCopies(context)))
    problems.push(
      `Kafka's topic ${deadLetters.name} has records that are not this installation's dead letters, or that were erased. ` +
        "Delete it, or set WEIR_TOPIC_DEAD_LETTERS to a new name.",
    );
  else problems.push(...(await checkPartitions(context, deadLetters, "WEIR_TOPIC_DEAD_LETTERS")));
  if ((await admin.groupMembers(context.group)).length > 0)
    problems.push(`The consumer group ${context.group} has members in Kafka. Stop them.`);
  return problems;
}

async function checkPartitions(
  { to: { admin } }: MoveContext,
  { name, partitions }: Topic,
  setting: string,
): Promise<string[]> {
  const actual = (await admin.hasTopic(name)) ? (await admin.logRanges(name)).size : partitions;
  if (actual === partitions) return [];
  return [
    `Kafka's topic ${name} has ${countOf(actual, "partition")}, not ${partitions}. Delete it, or set ${setting}_PARTITIONS=${actual}.`,
  ];
}

/** Checks that nothing is lost with the log in PostgreSQL, and that no operation still needs its offsets. */
export async function checkContents(context: MoveContext, tx: Tx): Promise<Contents> {
  const { db, from } = context;
  const group = (await findStoringGroup(tx)) ?? context.group;
  const { records, skipped, unread, unaccounted } = await audit(context, group);
  const { toCopy, unindexed } = await countDeadLetters(context);
  const { desired } = await readControl(db, group);
  const erasure = await findUnfinished(tx, null);
  const losses = await listLossPeriods(db, { topic: from.topics[0].name, isLogGone: false }, NEVER);
  const resume = { PAUSED: "resume", STOPPED: "start", RUNNING: undefined, RESTARTING: undefined }[desired];
  const problems = [
    group !== context.group &&
      `The consumer group ${group} stores the events, and only it can replay their dead letters. Set WEIR_PERSIST_GROUP=${group}.`,
    unread > 0n &&
      `The log has ${countOf(unread, "record")} still to be stored. ${START}` +
        `${resume === undefined ? "" : `, run ${command(`consumers ${resume} ${group}`)}`}, and wait until ${command("status")} shows no lag.`,
    unaccounted > 0n &&
      `The audit cannot account for ${countOf(unaccounted, "record")}. Start Weir without WEIR_KAFKA_BROKERS, see ${command("audit")}, ` +
        `and store them with ${command(`consumers restart ${group} --to earliest`)}.`,
    unindexed > 0 &&
      `The dead-letter topic has ${countOf(unindexed, "record")} still to be indexed. ${START}: the role maintain does that every minute.`,
    desired === "RESTARTING" &&
      `A restart of the consumer group has not finished. Start Weir without WEIR_KAFKA_BROKERS, and see ${command(`consumers show ${group}`)}.`,
    erasure !== undefined && `erasures/${erasure.id} has not finished. ${START}, and wait until it has.`,
    losses.some(({ acknowledgedAt }) => acknowledgedAt === undefined) &&
      `Events may have been lost, which nothing would report after the move. Start Weir without WEIR_KAFKA_BROKERS, and see ${command("audit")}.`,
  ];
  return { records, skipped, deadLetters: toCopy, problems: problems.filter((each) => each !== false) };
}

/** Counts as `weir audit` does. This is the last chance, because the records are deleted. */
async function audit(
  { db, from: { admin, topics } }: MoveContext,
  group: string,
): Promise<Record<"records" | "skipped" | "unread" | "unaccounted", bigint>> {
  const topic = topics[0].name;
  const totals = { records: 0n, skipped: 0n, unread: 0n, unaccounted: 0n };
  if (!(await admin.hasTopic(topic))) return totals;
  // OpenSearch needs Kafka, so PostgreSQL has the events.
  await using stores = await openStoreProvider(undefined);
  const passed = await readConsumedPartitions(db, { group, topic });
  for (const [partition, { start, end, topicId }] of await admin.logRanges(topic)) {
    const known = passed.get(partition);
    const highWater = known === undefined || isDifferentLog(known.logId, topicId) ? start : known.highWater;
    const to = highWater < start ? start : highWater < end ? highWater : end;
    const range = { group, topic, partition, from: start, to, logSince: known?.logSince ?? "-infinity" };
    const { skipped, unaccounted } = await accountFor(db, stores.storeOn(db), range, NEVER);
    totals.records += end - start;
    totals.skipped += skipped;
    totals.unread += end - to;
    totals.unaccounted += unaccounted;
  }
  return totals;
}
