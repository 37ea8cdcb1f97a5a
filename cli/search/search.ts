import { createWeirClient, Summary, type Total } from "../../sdk/index.ts";
import { filterArgument, integer } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { connect, type ConnectionOptions } from "../command/connection.ts";
import { toJsonLine } from "../output/event-json.ts";
import { openOutput } from "../output/output.ts";
import { formatCount } from "../output/progress.ts";
import { createResultTable, type ResultTable } from "./table.ts";

interface Options extends ConnectionOptions {
  readonly limit: number;
  readonly oldest?: true;
  readonly json?: true;
}

const MAX_PAGE_SIZE = 500;

/** Defines `weir search`. */
export function define(command: WeirCommand): void {
  command
    .description(
      "Search stored events, newest first. To see their data, use weir get or weir export.\n\n" +
        "On a terminal, prints a table and the total number of matches. Otherwise prints one JSON CloudEvent per line.",
    )
    .addArgument(filterArgument("severity >= ERROR time >= now-1h"))
    .option("--limit <n>", "maximum number of events", integer(1), 50)
    .option("--oldest", "print the oldest events first")
    .option("--json", "print JSON lines even on a terminal")
    .connectionOptions("the scope events.read")
    .exitCodes({
      0: "success, even if nothing matched",
      2: "invalid arguments or filter",
      3: "the search failed",
    })
    .handler(search);
}

async function search(options: Options, filter = ""): Promise<number> {
  const { client } = connect(options, createWeirClient);
  const output = openOutput();
  const isTable = output.isTerminal && !options.json;
  const orderBy = options.oldest ? "time" : "time desc";
  let [pageToken, shown] = ["", 0];
  let total: Total | undefined;
  let table: ResultTable | undefined;
  do {
    const summaries = [isTable && pageToken === "" ? Summary.TOTAL : Summary.NONE];
    const pageSize = Math.min(options.limit - shown, MAX_PAGE_SIZE);
    const page = await client.search.searchEvents({ filter, orderBy, pageSize, pageToken, summaries });
    total ??= page.total;
    if (isTable && table === undefined && page.events.length > 0) {
      table = createResultTable(page.events);
      await output.write(table.header);
    }
    if (page.events.length > 0) await output.write(page.events.map(table?.row ?? toJsonLine).join(""));
    shown += page.events.length;
    pageToken = page.nextPageToken;
  } while (pageToken !== "" && shown < options.limit && !output.closed.aborted);
  if (isTable) await output.write(`${footer(shown, total)}\n`);
  return 0;
}

function footer(shown: number, total: Total | undefined): string {
  if (total === undefined) return `${formatCount(shown)} events shown. Counting all matches timed out.`;
  const all = total.capped ? "more than 10,000" : formatCount(Number(total.count));
  return shown === 0 ? "No events match." : `${formatCount(shown)} of ${all} events.`;
}
