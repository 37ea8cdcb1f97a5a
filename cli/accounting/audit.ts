import { createWeirAdminClient, type LossPeriod } from "../../sdk/admin.ts";
import { positiveNumber } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { connect, type ConnectionOptions } from "../command/connection.ts";
import { reportFailure } from "../command/failure.ts";
import { toDate } from "../command/time.ts";
import { openOutput } from "../output/output.ts";
import { formatCount, plural } from "../output/progress.ts";
import { toTable } from "../output/table.ts";
import { describeDifference, describeRowGroups, type RowGroups, toRowGroups } from "./row-groups.ts";

interface Options extends ConnectionOptions {
  readonly json?: true;
  readonly acknowledgeLoss?: true;
  readonly timeout: number;
}

/** One partition in the JSON report. Offsets are JSON numbers, so they are exact up to 2^53. */
interface PartitionAudit {
  readonly partition: number;
  readonly logStart: number;
  readonly logEnd: number;
  /** The time of the first record that was audited, if there is one. */
  readonly startTime: string | null;
  /** null if the partition was not audited: it has no checkpoint, nothing was stored yet, or its log was recreated. */
  readonly highWater: number | null;
  readonly stored: number;
  readonly expired: number;
  readonly duplicates: number;
  readonly deadLetters: number;
  readonly skipped: number;
  readonly unaccounted: number;
  readonly unaccountedRanges: readonly OffsetRange[];
  readonly anotherLog: boolean;
  readonly contradicted: number;
  readonly contradictedRanges: readonly OffsetRange[];
  readonly unchecked: number;
}

/** A period whose events may have been lost. A time is null if it is unknown or has not come yet. */
interface Loss extends Readonly<Record<"startTime" | "endTime" | "acknowledgeTime", string | null>> {
  readonly summary: string;
  readonly lostOffsets: readonly (OffsetRange & { readonly partition: number; readonly count: number })[];
}

/** An OpenSearch index that lacks stored events. */
interface IndexLoss {
  readonly index: string;
  readonly missingEvents: number;
}

/** `to` is exclusive. */
interface OffsetRange {
  readonly from: number;
  readonly to: number;
}

/** Defines `weir audit`. */
export function define(command: WeirCommand): void {
  command
    .description(
      "Run the offset audit, which compares the event log with the event store. Every offset that the workers have processed must be a stored event, an expired " +
        "event, a duplicate, a dead letter or a recorded skip.\n\n" +
        "Prints one line per partition and the period that the log still covers, then any unaccounted or contradictory offset ranges, and any partitions that " +
        "could not be audited. If the log has lost records, or the topic was recreated, it gives the period whose events may be lost. With OpenSearch, it also names the indices that have lost events, and compares the row groups with the documents.",
    )
    .option("--json", "print the report as JSON")
    .option(
      "--acknowledge-loss",
      "first record that you have dealt with the events that were skipped or may be lost",
    )
    .option("--timeout <seconds>", "time limit for the audit", positiveNumber, 600)
    .connectionOptions("the scope admin.read, and admin.write for --acknowledge-loss")
    .exitCodes({
      0: "every offset is accounted for",
      1: "an offset is unaccounted for, events may be lost, row groups differ from their documents, or the audit is inconclusive",
      2: "invalid arguments",
      3: "the audit did not finish",
    })
    .handler(audit);
}

async function audit(options: Options): Promise<number> {
  const { url, client } = connect(options, createWeirAdminClient);
  const partitions: PartitionAudit[] = [];
  const subject = { group: "", topic: "" };
  let lossPeriods: readonly Loss[] = [];
  let indexLosses: readonly IndexLoss[] = [];
  let rowGroups: RowGroups | undefined;
  let hasAcknowledged = false;
  try {
    if (options.acknowledgeLoss) {
      const acknowledged = await client.accounting.acknowledgeLoss({});
      const { skippedRecords, restore } = acknowledged;
      hasAcknowledged =
        acknowledged.lossPeriods.length + acknowledged.indexLosses.length > 0 ||
        skippedRecords > 0n ||
        restore;
      if (restore)
        process.stderr.write(
          "Acknowledged the restore. Sums count as complete without any events that it has lost.\n",
        );
      if (skippedRecords > 0n)
        process.stderr.write(
          `Acknowledged up to ${plural(skippedRecords, "skipped record")}. Sums without those events now count as complete.\n`,
        );
      for (const { index, missingEvents } of acknowledged.indexLosses)
        process.stderr.write(
          `Acknowledged the loss of ${plural(missingEvents, "event")} from ${index}. While Kafka still has such an event, its offset is unaccounted for, and you can still repair the index.\n`,
        );
    }
    for await (const each of client.accounting.auditLog({}, { timeoutMs: options.timeout * 1_000 })) {
      Object.assign(subject, { group: each.group, topic: each.topic });
      lossPeriods = each.lossPeriods.map(toLoss);
      indexLosses = each.indexLosses.map(({ index, missingEvents }) => ({
        index,
        missingEvents: Number(missingEvents),
      }));
      rowGroups = each.rowGroups && toRowGroups(each.rowGroups);
      partitions.push({
        partition: each.partition,
        logStart: Number(each.logStart),
        logEnd: Number(each.logEnd),
        startTime: formatTime(each.startTime),
        highWater: each.highWater === undefined ? null : Number(each.highWater),
        stored: Number(each.stored),
        expired: Number(each.expired),
        duplicates: Number(each.duplicates),
        deadLetters: Number(each.deadLetters),
        skipped: Number(each.skipped),
        unaccounted: Number(each.unaccounted),
        unaccountedRanges: each.unaccountedRanges.map(toRange),
        anotherLog: each.anotherLog,
        contradicted: Number(each.contradicted),
        contradictedRanges: each.contradictedRanges.map(toRange),
        unchecked: Number(each.unchecked),
      });
    }
  } catch (error) {
    reportFailure(error, `weir audit at ${url}`);
    if (hasAcknowledged)
      process.stderr.write("The loss was acknowledged. Repeat the audit without --acknowledge-loss.\n");
    return 3;
  }
  const unaccounted = partitions.reduce((sum, each) => sum + each.unaccounted, 0);
  const doubts = [
    ...partitions.flatMap(doubtsOf),
    ...lossPeriods.filter(({ acknowledgeTime }) => acknowledgeTime === null).map(describeLoss),
    ...indexLosses.map(describeIndexLoss),
    ...(rowGroups?.differences.map(describeDifference) ?? []),
  ];
  const text = options.json
    ? `${JSON.stringify({ ...subject, unaccounted, doubts, partitions, lossPeriods, indexLosses, rowGroups }, undefined, 2)}\n`
    : formatReport(subject, partitions, unaccounted, doubts, lossPeriods, indexLosses, rowGroups);
  await openOutput().write(text);
  return unaccounted === 0 && doubts.length === 0 ? 0 : 1;
}

function toRange({ from, to }: { readonly from: bigint; readonly to: bigint }): OffsetRange {
  return { from: Number(from), to: Number(to) };
}

function formatTime(time: LossPeriod["endTime"]): string | null {
  return time ? toDate(time).toISOString() : null;
}

function toLoss({ startTime, endTime, acknowledgeTime, summary, lostOffsets }: LossPeriod): Loss {
  return {
    startTime: formatTime(startTime),
    endTime: formatTime(endTime),
    acknowledgeTime: formatTime(acknowledgeTime),
    summary,
    lostOffsets: lostOffsets.map((each) => ({
      partition: each.partition,
      ...toRange(each),
      count: Number(each.count),
    })),
  };
}

/** Partitions can begin at different times, and the table has each. */
function describePeriod(partitions: readonly PartitionAudit[]): string[] {
  const [oldest] = partitions.flatMap(({ startTime }) => startTime ?? []).toSorted();
  const gone = partitions.reduce((sum, { logStart }) => sum + logStart, 0);
  return [
    ...(oldest === undefined
      ? []
      : [`The audit covers the records in the log, of which the oldest is from ${oldest}.`]),
    ...(gone === 0
      ? []
      : [
          `The audit does not cover the ${plural(gone, "offset that has", "offsets that have")} left the log.`,
        ]),
  ];
}

function describeLoss({ startTime, endTime, acknowledgeTime, summary }: Loss): string {
  const period = `${startTime === null ? "" : `from ${startTime} `}until ${endTime ?? "now"}`;
  const loss = `${summary.replace(/\.$/, "")}: events accepted ${period} may be lost`;
  if (acknowledgeTime !== null) return `${loss} (acknowledged at ${acknowledgeTime})`;
  return endTime === null
    ? `${loss}; this can be acknowledged once the group reads the new log: see weir status`
    : `${loss}; have their producers send them again, then run: weir audit --acknowledge-loss`;
}

function describeIndexLoss({ index, missingEvents }: IndexLoss): string {
  const loss = `OpenSearch has lost ${plural(missingEvents, "stored event")} from ${index}`;
  return `${loss}; repair it (docs/operating/opensearch.md#repair) and wait a minute for the next check, or else run: weir audit --acknowledge-loss`;
}

/** Returns the reasons why a partition's audit is inconclusive even if no offset is known to be missing. */
function doubtsOf(each: PartitionAudit): string[] {
  const { partition, logStart, logEnd, highWater } = each;
  if (each.anotherLog)
    return [
      `partition ${partition}: not audited: this is not the log that the group read; see the workers' /readyz for what to do`,
    ];
  if (highWater === null && logEnd > logStart)
    return [
      `partition ${partition}: not audited: the group has no checkpoint, or has stored nothing from it yet`,
    ];
  const beyond =
    highWater !== null && highWater > logEnd
      ? [`partition ${partition}: the log ends at ${logEnd}, but the group has processed up to ${highWater}`]
      : [];
  const lost =
    highWater !== null && highWater < logStart
      ? [
          `partition ${partition}: offsets ${highWater} to ${logStart - 1} were deleted from the log before the group read them`,
        ]
      : [];
  const contradicted = each.contradictedRanges.map(
    ({ from, to }) =>
      `partition ${partition}: offsets ${from} to ${to - 1} are recorded both as skipped and as processed`,
  );
  return [...beyond, ...lost, ...contradicted];
}

const COLUMNS: readonly (readonly [title: string, of: (each: PartitionAudit) => string])[] = [
  ["partition", ({ partition }) => String(partition)],
  ["log start", ({ logStart }) => formatCount(logStart)],
  ["log end", ({ logEnd }) => formatCount(logEnd)],
  ["processed to", ({ highWater }) => (highWater === null ? "-" : formatCount(highWater))],
  ["stored", ({ stored }) => formatCount(stored)],
  ["expired", ({ expired }) => formatCount(expired)],
  ["duplicates", ({ duplicates }) => formatCount(duplicates)],
  ["dead letters", ({ deadLetters }) => formatCount(deadLetters)],
  ["skipped", ({ skipped }) => formatCount(skipped)],
  ["unaccounted", ({ unaccounted }) => formatCount(unaccounted)],
  ["oldest record", ({ startTime }) => startTime?.replace(/\.\d+Z$/, "Z") ?? "-"],
];

function formatReport(
  { group, topic }: { readonly group: string; readonly topic: string },
  partitions: readonly PartitionAudit[],
  unaccounted: number,
  doubts: readonly string[],
  lossPeriods: readonly Loss[],
  indexLosses: readonly IndexLoss[],
  rowGroups: RowGroups | undefined,
): string {
  const table = toTable(
    COLUMNS.map(([title]) => title),
    partitions.map((each) => COLUMNS.map(([, of]) => of(each))),
  );
  const gaps = partitions.flatMap((each) =>
    each.unaccountedRanges.map(
      ({ from, to }) =>
        `partition ${each.partition}: ${to - from === 1 ? `offset ${from} is` : `offsets ${from} to ${to - 1} are`} unaccounted for`,
    ),
  );
  const unchecked = partitions
    .filter((each) => each.unchecked > 0)
    .map(
      (each) =>
        `partition ${each.partition}: ${plural(each.unchecked, "skipped offset was", "skipped offsets were")} not checked against the log`,
    );
  const acknowledged = lossPeriods.filter(({ acknowledgeTime }) => acknowledgeTime !== null);
  const verdict =
    unaccounted > 0
      ? `${plural(unaccounted, "offset is", "offsets are")} unaccounted for: events may be missing.`
      : acknowledged.length < lossPeriods.length || indexLosses.length > 0
        ? "Events may be lost."
        : doubts.length > (rowGroups?.differences.length ?? 0)
          ? "The audit is inconclusive: some offsets could not be verified."
          : `Every offset ${acknowledged.length > 0 ? "of the current log " : ""}is accounted for.`;
  const findings = [...gaps, ...doubts, ...unchecked, ...acknowledged.map(describeLoss)];
  const ofGroups = rowGroups === undefined ? [] : [describeRowGroups(rowGroups)];
  const lines = [...table, "", ...describePeriod(partitions), ...findings, ...ofGroups, verdict];
  return `${topic}, stored by ${group}\n\n${lines.join("\n")}\n`;
}
