import { styleText } from "node:util";

import {
  type ClearedCheckpoint,
  type Consumer,
  type ConsumerRestart,
  ConsumerState,
  DesiredState,
  RestartStep,
  type Seek,
} from "../../sdk/admin.ts";
import { toDate } from "../command/time.ts";
import { withoutControls } from "../output/control-characters.ts";
import { formatCount, plural } from "../output/progress.ts";
import { toTable } from "../output/table.ts";

const UNKNOWN = "?";

/** Formats consumer groups as a table. */
export function describeConsumers(consumers: readonly Consumer[]): string {
  const rows = consumers.map((each) => [
    groupOf(each),
    desiredOf(each),
    stateOf(each.observedState),
    String(each.members.filter(({ gone }) => !gone).length),
    number(each.lag),
    ageOf(each),
    String(each.generation),
  ]);
  const table = toTable(
    ["group ", "desired ", "observed ", "workers", "not stored yet", "oldest", "generation"],
    rows,
  );
  return lines([...table, ...consumers.flatMap(({ unknown }) => (unknown === "" ? [] : ["", unknown]))]);
}

/** Formats one group: its desired and observed state, workers, partitions and last restart. */
export function describeConsumer(consumer: Consumer): string {
  const { changedBy, changeTime, members, partitions, restart, strangers, unknown } = consumer;
  const by =
    changedBy === ""
      ? ""
      : `, set by ${changedBy}${changeTime ? ` at ${toDate(changeTime).toISOString()}` : ""}`;
  const workers = toTable(
    ["worker ", "state ", "partitions ", "records", "last heartbeat ", "error "],
    members.map((each) => [
      each.worker,
      each.gone ? styleText("red", "GONE") : stateOf(each.state),
      each.partitions.join(","),
      number(each.records),
      each.heartbeatTime ? toDate(each.heartbeatTime).toISOString() : UNKNOWN,
      withoutControls(each.error),
    ]),
  );
  const offsets = toTable(
    ["partition", "log start", "log end", "stored", "committed", "not stored yet", "worker "],
    partitions.map((each) => [
      String(each.partition),
      number(each.logStart),
      number(each.logEnd),
      number(each.stored),
      number(each.committed),
      number(each.lag),
      each.worker,
    ]),
  );
  return lines([
    `${styleText("bold", groupOf(consumer))}: desired state ${desiredOf(consumer)}${by}`,
    `observed state ${stateOf(consumer.observedState)}, generation ${consumer.generation}, ${number(consumer.lag)} not stored yet, oldest ${ageOf(consumer)}`,
    "",
    ...(members.length > 0 ? workers : ["No worker has sent a heartbeat in the last hour."]),
    ...strangers.map((each) =>
      styleText("yellow", `foreign member (not a Weir worker): ${withoutControls(each)}`),
    ),
    "",
    ...offsets,
    ...(restart === undefined ? [] : ["", ...describeRestart(restart)]),
    ...(unknown === "" ? [] : ["", styleText("yellow", unknown)]),
  ]);
}

function describeRestart({ step, error, startedBy, startTime, endTime }: ConsumerRestart): readonly string[] {
  const when = startTime ? ` at ${toDate(startTime).toISOString()}` : "";
  const begun = `last restart: by ${startedBy}${when}`;
  if (error !== "")
    return [begun, styleText("red", `failed at ${nameOf(RestartStep, step)}: ${withoutControls(error)}`)];
  const how = endTime === undefined ? nameOf(RestartStep, step) : `ended at ${toDate(endTime).toISOString()}`;
  return [`${begun}, ${how}`];
}

/** Formats a restart plan, with the current and new offset of each affected partition. */
export function describePlan(seeks: readonly Seek[]): string {
  const sum = (of: (seek: Seek) => bigint): bigint => seeks.reduce((all, seek) => all + of(seek), 0n);
  // Records read for the first time: the topic is new, or the partition FAILED because its log was recreated.
  const fromNewLog = ({ from, to, logEnd }: Seek): bigint => (from === undefined ? logEnd - to : 0n);
  const rows = seeks.map((seek) => {
    const { partition, from, to, skipped, repeated, lost } = seek;
    const what =
      skipped > 0n
        ? styleText("red", `- ${number(skipped)} skipped`)
        : repeated > 0n
          ? styleText("green", `+ ${number(repeated)} reread`)
          : fromNewLog(seek) > 0n
            ? styleText("green", `+ ${number(fromNewLog(seek))} from a new log`)
            : "";
    const changes = [lost > 0n ? styleText("red", `${number(lost)} lost`) : "", what].filter(Boolean);
    return [
      String(partition),
      from === undefined ? "-" : number(from),
      number(to),
      changes.join(", ") || "unchanged",
    ];
  });
  const skipped = sum((seek) => seek.skipped);
  const repeated = sum((seek) => seek.repeated);
  const lost = sum((seek) => seek.lost);
  return lines([
    ...toTable(["partition", "current offset", "new offset", "records "], rows),
    "",
    ...(lost > 0n
      ? [
          `The log has deleted up to ${plural(lost, "record")} that Weir had not stored. The reset records this loss.`,
        ]
      : []),
    `Up to ${plural(skipped, "record")} will be skipped and ${number(repeated)} reread. Reread records are not stored twice.`,
    ...(sum(fromNewLog) > 0n
      ? [`Another ${number(sum(fromNewLog))} will be read from logs that are new to the group.`]
      : []),
  ]);
}

/** Formats the checkpoints that would be cleared. */
export function describeCleared(cleared: readonly ClearedCheckpoint[]): string {
  if (cleared.length === 0) return "The group has no checkpoint.\n";
  const rows = cleared.map(({ topic, partition, stored, committed }) => [
    topic,
    String(partition),
    number(stored),
    committed === undefined ? "log start" : number(committed),
  ]);
  return lines(toTable(["topic ", "partition", "stored up to", "resumes at"], rows));
}

function groupOf({ name }: Consumer): string {
  return decodeURIComponent(name.slice(name.indexOf("/") + 1));
}

function desiredOf({ desiredState }: Consumer): string {
  const name = nameOf(DesiredState, desiredState);
  return desiredState === DesiredState.RUNNING ? name : styleText("yellow", name);
}

function stateOf(state: ConsumerState): string {
  if (state === ConsumerState.UNSPECIFIED) return styleText("red", "no workers");
  const name = nameOf(ConsumerState, state);
  if (state === ConsumerState.FAILED) return styleText("red", name);
  return state === ConsumerState.RUNNING ? styleText("green", name) : styleText("yellow", name);
}

/** The name of an enum value, or its number if this version does not know it. */
function nameOf(names: Readonly<Record<string, number>>, value: number): string {
  return Object.entries(names).find(([, each]) => each === value)?.[0] ?? String(value);
}

/** An unknown value must not look like 0. */
function number(value: bigint | undefined): string {
  return value === undefined ? UNKNOWN : formatCount(Number(value));
}

function ageOf({ oldestAge }: Consumer): string {
  return oldestAge === undefined ? UNKNOWN : `${formatCount(Number(oldestAge.seconds))} s`;
}

function lines(all: readonly string[]): string {
  return all.map((line) => `${line}\n`).join("");
}
