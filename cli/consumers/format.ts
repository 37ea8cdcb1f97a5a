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
import { withoutControls } from "../output/control-characters.ts";
import { formatCount } from "../output/progress.ts";
import { toTable } from "../output/table.ts";

const UNKNOWN = "?";

/** Groups for people to read: a line each. */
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
  const table = toTable(["group ", "is to be ", "is ", "workers", "lag", "oldest", "generation"], rows);
  return lines([...table, ...consumers.flatMap(({ unknown }) => (unknown === "" ? [] : ["", unknown]))]);
}

/** A group for people to read: what it is to do, its workers, its partitions, its last restart. */
export function describeConsumer(consumer: Consumer): string {
  const { changedBy, changeTime, members, partitions, restart, strangers, unknown } = consumer;
  const by =
    changedBy === "" ? "" : `, as ${changedBy} said${changeTime ? ` at ${instant(changeTime)}` : ""}`;
  const workers = toTable(
    ["worker ", "state ", "partitions ", "records", "heard of ", "trouble "],
    members.map((each) => [
      each.worker,
      each.gone ? styleText("red", "GONE") : stateOf(each.state),
      each.partitions.join(","),
      number(each.records),
      each.heartbeatTime ? instant(each.heartbeatTime) : UNKNOWN,
      withoutControls(each.error),
    ]),
  );
  const offsets = toTable(
    ["partition", "log start", "log end", "stored", "committed", "lag", "worker "],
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
    `${styleText("bold", groupOf(consumer))} is to be ${desiredOf(consumer)}${by}`,
    `is ${stateOf(consumer.observedState)}, generation ${consumer.generation}, lag ${number(consumer.lag)}, oldest ${ageOf(consumer)}`,
    "",
    ...(members.length > 0 ? workers : ["No worker of it was heard of within the last hour."]),
    ...strangers.map((each) => styleText("yellow", `no worker of Weir's: ${withoutControls(each)}`)),
    "",
    ...offsets,
    ...(restart === undefined ? [] : ["", ...describeRestart(restart)]),
    ...(unknown === "" ? [] : ["", styleText("yellow", unknown)]),
  ]);
}

function describeRestart({ step, error, startedBy, startTime, endTime }: ConsumerRestart): readonly string[] {
  const when = startTime ? ` at ${instant(startTime)}` : "";
  const begun = `last restart: by ${startedBy}${when}`;
  if (error !== "")
    return [begun, styleText("red", `failed at ${nameOf(RestartStep, step)}: ${withoutControls(error)}`)];
  const how = endTime === undefined ? nameOf(RestartStep, step) : `ended at ${instant(endTime)}`;
  return [`${begun}, ${how}`];
}

/** The plan of a restart for people to read: a line for each partition that is moved, as it is and as it will be. */
export function describePlan(seeks: readonly Seek[]): string {
  const sum = (of: (seek: Seek) => bigint): bigint => seeks.reduce((all, seek) => all + of(seek), 0n);
  // All of it is read, and none again: the topic is new, or the partition FAILED since its log is another one.
  const ofNewLog = ({ from, to, logEnd }: Seek): bigint => (from === undefined ? logEnd - to : 0n);
  const rows = seeks.map((seek) => {
    const { partition, from, to, skipped, repeated } = seek;
    const what =
      skipped > 0n
        ? styleText("red", `- ${number(skipped)} passed over`)
        : repeated > 0n
          ? styleText("green", `+ ${number(repeated)} read again`)
          : ofNewLog(seek) > 0n
            ? styleText("green", `+ ${number(ofNewLog(seek))} read of a new log`)
            : "as it is";
    return [String(partition), from === undefined ? "-" : number(from), number(to), what];
  });
  const skipped = sum((seek) => seek.skipped);
  const repeated = sum((seek) => seek.repeated);
  return lines([
    ...toTable(["partition", "now at", "then at", "records "], rows),
    "",
    `At most ${number(skipped)} records are passed over, and ${number(repeated)} read again, of which each is stored once.`,
    ...(sum(ofNewLog) > 0n
      ? [`Beside these ${number(sum(ofNewLog))} are read of logs that are new to the group.`]
      : []),
  ]);
}

/** Checkpoints that are to be forgotten, for people to read. */
export function describeCleared(cleared: readonly ClearedCheckpoint[]): string {
  if (cleared.length === 0) return "The group has no checkpoint.\n";
  const rows = cleared.map(({ topic, partition, stored, committed }) => [
    topic,
    String(partition),
    number(stored),
    committed === undefined ? "the log's start" : number(committed),
  ]);
  return lines(toTable(["topic ", "partition", "stored up to", "goes on at"], rows));
}

function groupOf({ name }: Consumer): string {
  return decodeURIComponent(name.slice(name.indexOf("/") + 1));
}

function desiredOf({ desiredState }: Consumer): string {
  const name = nameOf(DesiredState, desiredState);
  return desiredState === DesiredState.RUNNING ? name : styleText("yellow", name);
}

function stateOf(state: ConsumerState): string {
  if (state === ConsumerState.UNSPECIFIED) return styleText("red", "without workers");
  const name = nameOf(ConsumerState, state);
  if (state === ConsumerState.FAILED) return styleText("red", name);
  return state === ConsumerState.RUNNING ? styleText("green", name) : styleText("yellow", name);
}

/** The name of a value that this version knows; else its number. */
function nameOf(names: Readonly<Record<string, number>>, value: number): string {
  return Object.entries(names).find(([, each]) => each === value)?.[0] ?? String(value);
}

/** What is not known is not 0. */
function number(value: bigint | undefined): string {
  return value === undefined ? UNKNOWN : formatCount(Number(value));
}

function ageOf({ oldestAge }: Consumer): string {
  return oldestAge === undefined ? UNKNOWN : `${formatCount(Number(oldestAge.seconds))} s`;
}

function instant({ seconds, nanos }: { readonly seconds: bigint; readonly nanos: number }): string {
  return new Date(Number(seconds) * 1_000 + Math.floor(nanos / 1_000_000)).toISOString();
}

function lines(all: readonly string[]): string {
  return all.map((line) => `${line}\n`).join("");
}
