import { createWeirClient, type Event, type SearchEventsResponse, Summary } from "../../sdk/index.ts";
import { filterArgument, integer } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { connect, type ConnectionOptions } from "../command/connection.ts";
import { stopOnSignals } from "../command/stop.ts";
import { warnOfUnknownTypes } from "../event-types/unknown-types.ts";
import { toJsonLine } from "../output/event-json.ts";
import { createResultTable } from "../output/event-table.ts";
import { openOutput } from "../output/output.ts";
import { formatCount, plural, showProgress } from "../output/progress.ts";
import { describeScan } from "./scan-progress.ts";

interface Options extends ConnectionOptions {
  readonly limit?: number;
  readonly oldest?: true;
  readonly json?: true;
}

const DEFAULT_LIMIT = 50;
const MAX_PAGE_SIZE = 500;

/** Defines `weir search`. */
export function define(command: WeirCommand): void {
  command
    .description(
      "Search stored events, newest first. To see their data, use weir get or weir export.\n\n" +
        "On a terminal, prints a table and the total number of matches. Otherwise prints one JSON CloudEvent per line. " +
        "If no index serves the filter, events are printed as they are found, and Ctrl-C stops the search.",
    )
    .addArgument(filterArgument("severity >= ERROR time >= now-1h"))
    .option("--limit <n>", `maximum number of events (default: ${DEFAULT_LIMIT})`, integer(1))
    .option("--oldest", "print the oldest events first")
    .option("--json", "print JSON lines even on a terminal")
    .connectionOptions("the scope events.read")
    .exitCodes({
      0: "success, even if nothing matched",
      2: "invalid arguments or filter",
      3: "the search failed or was interrupted",
    })
    .handler(search);
}

async function search(options: Options, filter = ""): Promise<number> {
  const { limit = DEFAULT_LIMIT } = options;
  const { client } = connect(options, createWeirClient);
  using stop = stopOnSignals();
  const output = openOutput(stop.signal);
  const signal = AbortSignal.any([stop.signal, output.closed]);
  const isTable = output.isTerminal && !options.json;
  const format = isTable
    ? createResultTable()
    : (events: readonly Event[]) => events.map(toJsonLine).join("");
  const request = { filter, orderBy: options.oldest ? "time" : "time desc", allowPartial: true };
  let [pageToken, shown, scanned] = ["", 0, ""];
  let total: string | undefined;
  const found = new Set<string>();
  try {
    using progress = showProgress(
      process.stderr,
      () => scanned && `${plural(shown, "event")} found${scanned}`,
    );
    do {
      // The total alone stops at 10,001. With the histogram, it is exact.
      const summaries = isTable && pageToken === "" ? [Summary.TOTAL, Summary.HISTOGRAM] : [Summary.NONE];
      const pageSize = Math.min(limit - shown, MAX_PAGE_SIZE);
      const page = await client.search.searchEvents(
        { ...request, pageSize, pageToken, summaries },
        { signal },
      );
      total ??= totalOf(page);
      if (page.events.length > 0) {
        progress.clear();
        await output.write(format(page.events));
      }
      for (const { cloudEvent } of page.events) found.add(cloudEvent!.type);
      shown += page.events.length;
      [pageToken, scanned] = [page.nextPageToken, describeScan(page.searchedTo, options.oldest)];
    } while (pageToken !== "" && shown < limit);
  } catch (error) {
    if (!signal.aborted) throw error;
    if (await output.wasClosedByReader()) return 0;
    process.stderr.write(`Interrupted after ${plural(shown, "event")}${scanned}.\n`);
    return output.end(3);
  }
  if (isTable) await output.write(`${footer(shown, pageToken === "" ? plural(shown, "event") : total)}\n`);
  else if (pageToken !== "" && options.limit === undefined) {
    process.stderr.write(
      `Stopped at the default limit of ${DEFAULT_LIMIT} events. For more, raise --limit, or use weir export to get every match.\n`,
    );
  }
  await warnOfUnknownTypes(options, filter, { found });
  return 0;
}

/** Undefined unless all matches were counted. */
function totalOf({ total, partialSummaries }: SearchEventsResponse): string | undefined {
  if (total?.exactCount !== undefined) return plural(total.exactCount, "event");
  if (total === undefined || partialSummaries.some(({ summary }) => summary === Summary.TOTAL))
    return undefined;
  return total.capped ? "more than 10,000 events" : plural(total.count, "event");
}

function footer(shown: number, total: string | undefined): string {
  if (shown === 0) return "No events match.";
  return total === undefined
    ? `${plural(shown, "event")} shown. There may be more: raise --limit.`
    : `${formatCount(shown)} of ${total}.`;
}
