import {
  type DeadLetter,
  DeadLetterState,
  type Redrive,
  RedriveState,
  ReplayAction,
  ReplayOutcome,
  type ReplayStep,
} from "../../sdk/admin.ts";
import { excerpt, type Field, fields, formatPosition, nameOf, table, time } from "../command/layout.ts";
import { withoutControls } from "../output/control-characters.ts";
import { textOf } from "../output/payload.ts";
import { formatCount } from "../output/progress.ts";

/** Formats dead letters as a table. */
export function describeDeadLetters(letters: readonly DeadLetter[], ifEmpty: string): string {
  const rows = letters.map((letter) => [
    letter.name,
    stateOf(letter),
    time(letter.time),
    letter.origin.case === "foreign" ? "-" : String(letter.attempt + 1),
    letter.reason || "-",
    excerpt(letter.source) || "-",
    excerpt(letter.id) || "-",
  ]);
  const headers = ["DEAD LETTER ", "STATE ", "TIME ", "FAILURES", "REASON ", "SOURCE ", "ID "];
  return table(headers, rows, ifEmpty);
}

/** Formats a dead letter with its record's headers and value. */
export function describeDeadLetter(letter: DeadLetter): string {
  const { dismissal, record, replayTime } = letter;
  const summary = fields([
    ["Dead letter", letter.name],
    ["State", stateOf(letter)],
    ["Reason", letter.reason],
    ["Problem", letter.detail],
    ["Time", time(letter.time)],
    ["Failures", letter.origin.case === "log" && String(letter.attempt + 1)],
    ["Replayed", time(replayTime)],
    ["Dismissed", dismissal && `${time(dismissal.time)} by ${dismissal.principal}`],
    ["Note", dismissal?.note],
    ["Source", letter.source],
    ["Id", letter.id],
    ["Type", letter.type],
    ["Subject", letter.subject],
    ["Sender", letter.principal],
    ["Key", record?.key && bytesOf(record.key)],
  ]);
  const headers = (record?.headers ?? []).map(
    ({ name, value }) => `${name}: ${value ? bytesOf(value) : "(null)"}`,
  );
  const value = record?.value === undefined ? ["(no value)"] : bytesOf(record.value).split(/\r?\n/);
  const lines = [...(headers.length > 0 ? ["", ...headers] : []), "", ...value];
  return `${summary}${lines.map(withoutControls).join("\n")}\n`;
}

function stateOf({ origin, state }: DeadLetter): string {
  return origin.case === "foreign" ? "foreign" : nameOf(DeadLetterState, state);
}

function bytesOf(bytes: Uint8Array): string {
  return bytes.length === 0 ? "(empty)" : (textOf(bytes) ?? `(base64) ${bytes.toBase64()}`);
}

/** Formats the plan or the outcome of a replay as a table followed by an empty line, or returns "". */
export function describeSteps(steps: readonly ReplayStep[]): string {
  if (steps.length === 0) return "";
  const isPlan = steps.every(({ outcome }) => outcome === ReplayOutcome.UNSPECIFIED);
  const rows = steps.map(({ name, action, outcome, why, position }) => [
    name,
    isPlan ? nameOf(ReplayAction, action) : nameOf(ReplayOutcome, outcome),
    why || (position ? formatPosition(position) : ""),
  ]);
  return `${table(["DEAD LETTER ", isPlan ? "PLAN " : "OUTCOME ", "DETAIL "], rows, "")}\n`;
}

/** Formats redrives as a table. */
export function describeRedrives(redrives: readonly Redrive[]): string {
  const rows = redrives.map((redrive) => [
    redrive.name,
    nameOf(RedriveState, redrive.state),
    formatCount(Number(redrive.counts?.replayed ?? 0)),
    formatCount(skippedOf(redrive).reduce((sum, [, count]) => sum + count, 0)),
    time(redrive.startTime),
    excerpt(redrive.error || redrive.waitingFor),
  ]);
  return table(["REDRIVE ", "STATE ", "REPLAYED", "SKIPPED", "STARTED ", "ERROR "], rows, "No redrives.");
}

/** Formats a redrive, or the plan of one. */
export function describeRedrive(redrive: Redrive): string {
  const { dryRun } = redrive;
  return fields([
    ["Redrive", redrive.name],
    ["State", !dryRun && nameOf(RedriveState, redrive.state)],
    ["Filter", redrive.filter],
    ["Reason", redrive.reason],
    ["Rate", `up to ${formatCount(redrive.maxPerSecond)} per second`],
    [dryRun ? "To replay" : "Replayed", formatCount(Number(redrive.counts?.replayed ?? 0))],
    ...skippedOf(redrive).map(([label, count]): Field => [label, count > 0 && formatCount(count)]),
    ["Waiting", redrive.waitingFor],
    ["Error", redrive.error],
  ]);
}

function skippedOf({ counts }: Redrive): readonly (readonly [label: string, count: number])[] {
  if (counts === undefined) return [];
  return [
    ["Unreadable", Number(counts.undecodable)],
    ["From another topic", Number(counts.foreignTopic)],
    ["At the replay limit", Number(counts.budgetExhausted)],
    ["Too large", Number(counts.tooLarge)],
    ["Rejected by the log", Number(counts.refused)],
  ];
}
