import { wasRefused } from "../../lib/frontend/erasures.ts";
import { type Erasure, ErasureState } from "../../sdk/admin.ts";
import { fields, nameOf, table, time } from "../command/layout.ts";
import { withoutControls } from "../output/control-characters.ts";
import { formatCount, plural } from "../output/progress.ts";

const count = (value: bigint | undefined): string => formatCount(Number(value ?? 0n));
const ifAny = (value: bigint | undefined, text = ""): string | false =>
  Boolean(value) && `${count(value)}${text}`;

/** Describes an erasure or a dry run, with what it leaves behind. */
export function describeErasure(erasure: Erasure): string {
  const { counts, dryRun, kafkaExpireTime, unreachedOutboxes } = erasure;
  const hasCounts = !wasRefused(erasure);
  const summary = fields([
    ["name", erasure.name],
    ["state", erasure.name !== "" && `${nameOf(ErasureState, erasure.state)}${noteOn(erasure)}`],
    ["waiting", erasure.waitingFor],
    ["error", erasure.error],
    ["reason", erasure.reason],
    ["started", !dryRun && `${time(erasure.startTime)} by ${erasure.startedBy}`],
    ["ended", time(erasure.endTime)],
    ["read", hasCounts && erasure.byText && describeReading(erasure)],
    ["events", hasCounts && count(counts?.events)],
    ["dead letters", hasCounts && count(counts?.deadLetters)],
    [
      "deliveries",
      ifAny(
        counts?.cancelledDeliveries,
        dryRun ? " unfinished or failed, which erasing would cancel" : " cancelled",
      ),
    ],
    ["outbox entries", ifAny(counts?.outboxEntries)],
    [
      "not stored yet",
      ifAny(counts?.unstoredRecords, " in the event log, among which more events may match"),
    ],
    ["near misses", ifAny(counts?.nearMisses, ", with the text inside a longer word or address")],
    ["not examined", notExamined(erasure)],
    ["not reached", unreachedOutboxes.join(", ")],
    [
      "log's copy",
      kafkaExpireTime === undefined
        ? "never expires, because the topic has no retention limit"
        : `expires ${time(kafkaExpireTime)}, and is deleted with its part of the event log`,
    ],
    ["conflicts", dryRun && Boolean(counts?.events) && UNCOUNTED_CONFLICTS],
  ]);
  return [
    summary,
    listNames("Unfinished or failed deliveries:", erasure.unfinishedDeliveries.map(describeDeliveries)),
    listNames("Cancelled deliveries:", erasure.cancelledDeliveries.map(describeDeliveries)),
    listNames("The first events:", dryRun ? erasure.examples : []),
    listNames(`The first near misses. ${LEFT_ALONE}`, erasure.nearMissExamples),
    listNames(`The first unreadable payloads. ${LEFT_ALONE}`, erasure.unexaminedExamples),
  ].join("");
}

const UNCOUNTED_CONFLICTS =
  "erased with their events, even if not counted above. The log keeps their copies for WEIR_TOPIC_DEAD_LETTERS_RETENTION (30 days by default)";
const LEFT_ALONE = "They are left alone, so check them with weir get:";

function listNames(heading: string, names: readonly string[]): string {
  const lines = names.map((name) => `  ${withoutControls(name)}\n`).join("");
  return lines && `\n${heading}\n${lines}`;
}

function describeDeliveries(deliveries: Erasure["cancelledDeliveries"][number]): string {
  const note = deliveries.expectation ? " (an expectation, which does not stop an erasure)" : "";
  return `${count(deliveries.count)} of ${deliveries.subscription}${note}`;
}

function noteOn({ dryRun, counting }: Erasure): string {
  if (dryRun) return " (a dry run, which erases nothing)";
  return counting ? " (counting before it erases)" : "";
}

/** How far an erasure by text has read. */
export function describeReading({ counts, scanTime }: Erasure): string {
  const events = plural(counts?.examinedEvents ?? 0, "event");
  return scanTime === undefined ? events : `${events}, back to ${time(scanTime)}`;
}

function notExamined({ counts }: Erasure): string {
  const parts = [
    [counts?.unexaminedPayloads, "unreadable payload"],
    [counts?.unexaminedDeadLetters, "dead letter"],
    [counts?.skippedRecords, "skipped record"],
    [counts?.detachedPartitions, "detached partition"],
  ] as const;
  return parts.flatMap(([number, noun]) => (number ? plural(number, noun) : [])).join(", ");
}

/** Lists erasures as a table. */
export function describeErasures(erasures: readonly Erasure[]): string {
  return table(
    ["NAME ", "STATE ", "STARTED ", "BY ", "EVENTS", "DEAD LETTERS", "REASON "],
    erasures.map((erasure) => [
      erasure.name,
      stateOf(erasure),
      time(erasure.startTime),
      erasure.startedBy,
      count(erasure.counts?.events),
      count(erasure.counts?.deadLetters),
      erasure.reason,
    ]),
    "No erasures.",
  );
}

function stateOf({ state, waitingFor, error, dryRun }: Erasure): string {
  if (dryRun) return "dry run";
  if (state === ErasureState.RUNNING && error !== "") return "retrying";
  return waitingFor === "" ? nameOf(ErasureState, state) : "waiting";
}
