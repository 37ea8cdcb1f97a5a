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
import { filterArgument, integer, repeated, repeatedList } from "../command/arguments.ts";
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
import { howToStartAt, STATS_FORMATS } from "./stats-formats.ts";

/** A date is text, because its start depends on `--time-zone`, which may come later. */
type TimeOrDate = Timestamp | string;

interface Options extends ConnectionOptions, Omit<StatsQuery, "filter" | "onProgress"> {
  readonly since?: TimeOrDate;
  readonly until?: TimeOrDate;
  readonly format?: keyof typeof STATS_FORMATS;
  readonly json?: true;
}

/** Defines `weir stats`. */
export function define(command: WeirCommand): void {
  command
    .description(
      "Count the stored events that match, in total or by group, and compute sums, averages, minimums, maximums, percentiles and distinct counts.\n\n" +
        "The result says if it may be incomplete: if values are missing or are not numbers, if events are not stored yet or are dead letters, or if erasure or retention " +
        "may have taken events. Once events have expired, a complete result needs --since. The command prints nothing if it is interrupted.",
    )
    .addArgument(filterArgument("type = com.acme.refund.issued"))
    .option(
      "--since <time>",
      "only events from this time on, such as now-7d, or from the start of a date, such as 2026-11-01",
      timeOrDate,
    )
    .option("--until <time>", "only events before this time, or before this date begins", timeOrDate)
    .option(
      "--time-zone <zone>",
      "the time zone of periods and dates, such as UTC or Europe/Berlin (default: the local time zone)",
      parseTimeZone,
    )
    .option("--sum <field>", "the field to sum, such as data.amount")
    .option("--avg <field>", "the field to average")
    .option("--min <field>", "the field whose smallest number to find")
    .option("--max <field>", "the field whose largest number to find")
    .option("--percentile-of <field>", "the field whose percentiles to find")
    .option(
      "--percentiles <ranks>",
      "up to ten ranks from 0 to 100; comma-separated or repeated (default: 50,95,99)",
      repeatedList(ranksIn),
    )
    .option("--distinct <field>", "the field whose different values to count, such as subject")
    .option("--latest", "add each group's newest matching event, with its data")
    .option(
      "--by <field>",
      "group by a field, such as data.currency or 'data.lines[*].sku', or by minute, 5m, 10m, 15m, 30m, hour, day, week or month; repeat for up to three",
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

function timeOrDate(text: string): TimeOrDate {
  if (/^\d{4}-(?:0[1-9]|1[0-2])-(?:0[1-9]|[12]\d|3[01])$/.test(text)) return text;
  const time = parseTimestamp(text);
  if (time !== undefined) return time;
  throw new InvalidArgumentError(
    "Use a date such as 2026-11-01, an RFC 3339 time such as 2026-11-01T09:30:00Z, or a relative time such as now-7d.",
  );
}

/** A date stands for the start of that day, in the time zone of `--by day`. */
function startOf(given: TimeOrDate | undefined, timeZone: string | undefined): Timestamp | undefined {
  if (typeof given !== "string") return given;
  const [year, month, day] = given.split("-").map(Number);
  const date = Temporal.PlainDate.from({ year: year!, month: month!, day: day! });
  const start = date.toZonedDateTime(timeZone ?? checkedLocalTimeZone());
  // Temporal chooses a nearby date for one that the month lacks, or that the time zone has skipped.
  if (start.toPlainDate().toString() === given) return timestampFromMs(start.epochMilliseconds);
  throw new UsageError(`The date ${given} does not exist.`);
}

function checkedLocalTimeZone(): string {
  try {
    return parseTimeZone(localTimeZone().id);
  } catch (error) {
    throw error instanceof InvalidArgumentError ? new UsageError(error.message) : error;
  }
}

function ranksIn(text: string): number[] {
  const ranks = parseRanks(text);
  if (ranks !== undefined) return ranks;
  throw new InvalidArgumentError("Use numbers from 0 to 100, such as 50,95,99.9.");
}

async function printStats(options: Options, filter = ""): Promise<number> {
  const { by = [], timeZone, format = options.json ? "json" : "table" } = options;
  if (options.json && format !== "json") throw new UsageError(`Use either --json or --format ${format}.`);
  const { sum, avg, min, max, percentileOf, percentiles, distinct, latest, limit, orderBy } = options;
  const values = { sum, avg, min, max, percentileOf, percentiles, distinct, latest };
  const query = { filter: withRange(filter, options), ...values, by, limit, orderBy, timeZone };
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
  await output.write(STATS_FORMATS[format](stats, query, output.isTerminal));
  // The table has these itself.
  const gaps = format === "table" ? [] : describeGaps(stats, query, howToStartAt);
  const warnings = [...gaps, ...describeAbsentFields(stats, query)];
  if (isGroupingName(filter))
    warnings.push(`The filter searches for the text "${filter}". To group by it, write --by ${filter}.`);
  for (const warning of warnings) process.stderr.write(`Warning: ${withoutControls(warning)}\n`);
  if (stats.count === 0) await warnOfUnknownTypes(options, filter);
  return output.end(stop.signal.aborted ? 3 : stats.complete ? 0 : 4);
}

function withRange(filter: string, options: Options): string {
  const since = startOf(options.since, options.timeZone);
  const until = startOf(options.until, options.timeZone);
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
