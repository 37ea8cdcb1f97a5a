import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { InvalidArgumentError, Option } from "commander";

import { and } from "../../lib/frontend/search/filter-text.ts";
import {
  describeAbsentFields,
  describeGaps,
  filterErrors,
  isGroupingName,
  parseRanks,
} from "../../lib/frontend/search/stats.ts";
import {
  createWeirClient,
  type Stats,
  StatsError,
  type StatsProgress,
  type StatsQuery,
} from "../../sdk/index.ts";
import { localTimeZone } from "../../sdk/stats/time-zone.ts";
import { filterArgument, integer, repeated } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { parseTimeZone } from "../command/time-zone.ts";
import { connect, type ConnectionOptions } from "../command/connection.ts";
import { stopOnSignals } from "../command/stop.ts";
import { formatTimestamp, parseTimestamp, type Timestamp } from "../command/time.ts";
import { UsageError } from "../command/usage-error.ts";
import { warnOfUnknownTypes } from "../event-types/unknown-types.ts";
import { withoutControls } from "../output/control-characters.ts";
import { openOutput } from "../output/output.ts";
import { plural, showProgress } from "../output/progress.ts";
import { STATS_FORMATS } from "./stats-formats.ts";

interface Options extends ConnectionOptions, Omit<StatsQuery, "filter" | "timeZone" | "onProgress"> {
  readonly since?: Timestamp;
  readonly until?: Timestamp;
  readonly format?: keyof typeof STATS_FORMATS;
  readonly json?: true;
}

/** Defines `weir stats`. */
export function define(command: WeirCommand): void {
  command
    .description(
      "Count the stored events that match, in total or by group, and compute sums, averages, minimums, maximums, percentiles and distinct counts.\n\n" +
        "The result says if it may be incomplete: if values are missing or are not numbers, if accepted events are not stored yet, or if erasure or retention " +
        "may have taken events. The command prints nothing if it is interrupted.",
    )
    .addArgument(filterArgument("type = com.acme.refund.issued"))
    .option(
      "--since <time>",
      "only events from this time on, such as now-7d, or 2026-11-01 in the local time zone",
      timeOrDate,
    )
    .option("--until <time>", "only events before this time, or before this date begins", timeOrDate)
    .option("--sum <field>", "the field to sum, such as data.amount")
    .option("--avg <field>", "the field to average")
    .option("--min <field>", "the field whose smallest number to find")
    .option("--max <field>", "the field whose largest number to find")
    .option("--percentile-of <field>", "the field whose percentiles to find")
    .option("--percentiles <ranks>", "up to ten ranks from 0 to 100 (default: 50,95,99)", addRanks)
    .option("--distinct <field>", "the field whose different values to count, such as subject")
    .option("--latest", "add each group's newest matching event, with its data")
    .option(
      "--by <field>",
      "group by a field, such as data.currency, or by minute, 5m, 10m, 15m, 30m, hour, day, week or month in the local time zone; repeat for up to three",
      repeated,
    )
    .option(
      "--order-by <order>",
      'order the groups by key, count or a computed value, such as "p95 desc" (default: by time, then largest first)',
    )
    .option(
      "--limit <n>",
      "print only the first groups, at most 100000; needed for over 10000 groups",
      integer(1, 100_000),
    )
    .addOption(
      new Option("--format <format>", "how to print the result (default: table)").choices(
        Object.keys(STATS_FORMATS),
      ),
    )
    .option("--json", "the same as --format json")
    .connectionOptions("the scope events.read")
    .exitCodes({
      0: "the result is complete",
      2: "invalid arguments or filter, or too many groups or values",
      3: "reading failed or was interrupted",
      4: "the result was printed, but may be incomplete",
    })
    .handler(printStats);
}

/** Parses a time, or a date, which stands for the start of that day in the time zone of `--by day`. */
function timeOrDate(text: string): Timestamp {
  if (!/^\d{4}-(?:0[1-9]|1[0-2])-(?:0[1-9]|[12]\d|3[01])$/.test(text)) {
    const time = parseTimestamp(text);
    if (time !== undefined) return time;
    throw new InvalidArgumentError(
      "Use a date such as 2026-11-01, an RFC 3339 time such as 2026-11-01T09:30:00Z, or a relative time such as now-7d.",
    );
  }
  const zone = parseTimeZone(localTimeZone().id);
  const [year, month, day] = text.split("-").map(Number);
  const start = Temporal.PlainDate.from({ year: year!, month: month!, day: day! }).toZonedDateTime(zone);
  // Temporal chooses a nearby date for one that the month lacks, or that the time zone has skipped.
  if (start.toPlainDate().toString() === text) return timestampFromMs(start.epochMilliseconds);
  throw new InvalidArgumentError("That date does not exist.");
}

function addRanks(text: string, earlier: readonly number[] = []): number[] {
  const ranks = parseRanks(text);
  if (ranks === undefined) throw new InvalidArgumentError("Use numbers from 0 to 100, such as 50,95,99.9.");
  return [...earlier, ...ranks];
}

async function printStats(options: Options, filter = ""): Promise<number> {
  const { by = [], format = options.json ? "json" : "table" } = options;
  if (options.json && format !== "json") throw new UsageError(`Use either --json or --format ${format}.`);
  const { sum, avg, min, max, percentileOf, percentiles, distinct, latest, limit, orderBy } = options;
  const values = { sum, avg, min, max, percentileOf, percentiles, distinct, latest };
  const query = { filter: withRange(filter, options), ...values, by, limit, orderBy };
  const { client } = connect(options, createWeirClient);
  using stop = stopOnSignals();
  let reached: StatsProgress | undefined;
  let stats: Stats;
  try {
    using _ = showProgress(process.stderr, () =>
      reached
        ? `${plural(reached.count, "event")} read, searched back to ${reached.searchedTo.toISOString()}`
        : "",
    );
    stats = await client.stats({ ...query, onProgress: (each) => (reached = each) }, { signal: stop.signal });
  } catch (error) {
    if (error instanceof StatsError) throw new UsageError(withoutControls(error.message));
    if (!stop.signal.aborted) throw error;
    process.stderr.write(
      `Interrupted after ${plural(reached?.count ?? 0, "event")}, so there is no result.\n`,
    );
    return 3;
  }
  const output = openOutput(stop.signal);
  await output.write(STATS_FORMATS[format](stats, query));
  // The table has these itself.
  const gaps = format === "table" ? [] : describeGaps(stats, query);
  const warnings = [...gaps, ...describeAbsentFields(stats, by)];
  if (isGroupingName(filter))
    warnings.push(`The filter searches for the text "${filter}". To group by it, write --by ${filter}.`);
  for (const warning of warnings) process.stderr.write(`Warning: ${withoutControls(warning)}\n`);
  if (stats.count === 0) await warnOfUnknownTypes(options, filter);
  return output.end(stop.signal.aborted ? 3 : stats.complete ? 0 : 4);
}

function withRange(filter: string, { since, until }: Options): string {
  if (since === undefined && until === undefined) return filter;
  if (since && until && (since.seconds - until.seconds || since.nanos - until.nanos) >= 0)
    throw new UsageError("--since must be before --until.");
  const errors = filterErrors(filter);
  if (errors.length > 0) throw new UsageError(withoutControls(`The filter is invalid. ${errors.join(" ")}`));
  return and(
    filter.trim(),
    since ? `time >= "${formatTimestamp(since)}"` : "",
    until ? `time < "${formatTimestamp(until)}"` : "",
  );
}
