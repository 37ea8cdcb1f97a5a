import { parseArgs } from "node:util";

import {
  type CloudEvent,
  dataOf,
  type Event,
  formatCloudEvent,
  parseCloudEvent,
  Summary,
  type Total,
  type WeirError,
  weirErrorOf,
} from "../../sdk/index.ts";
import { connect, CONNECTION_HELP, CONNECTION_OPTIONS } from "../command/connection.ts";
import { escapeControls } from "../output/control-characters.ts";
import { createEventTable } from "../output/event-table.ts";
import { type Output, openOutput, OutputError } from "../output/output.ts";
import { formatCount } from "../output/progress.ts";
import { UsageError } from "../command/usage-error.ts";

/** What `weir search --help` prints. */
export const SEARCH_HELP: string = `Usage: weir search [FILTER] [options]

Finds stored events, the newest first, without their data. FILTER is one argument, such as
'severity >= ERROR time >= now-1h'; docs/filter.md has the language. Without it: all events.

On a terminal there is a table, and how many events match in all. Else each line is an event as a CloudEvent in the JSON
format; with its data \`weir export\` has it.

  --limit N          how many events at most; 50 if not given
  --oldest           the oldest first
  --json             lines of JSON on a terminal too
${CONNECTION_HELP}
The token needs the scope events.read. Exit code: 0 whether anything was found or not; 2 the command or its filter is
wrong; 3 the search did not come to its end.
`;

const DEFAULT_LIMIT = 50;
const MAX_PAGE = 500;
/** gRPC's INVALID_ARGUMENT. */
const INVALID_ARGUMENT = 3;

/** `weir search`. Resolves with the exit code. */
export async function search(args: readonly string[]): Promise<number> {
  const { values, positionals } = parseArgs({
    args: [...args],
    allowPositionals: true,
    options: {
      ...CONNECTION_OPTIONS,
      limit: { type: "string" },
      oldest: { type: "boolean" },
      json: { type: "boolean" },
    },
  });
  const filter = oneFilter(positionals);
  const limit = Number(values.limit ?? DEFAULT_LIMIT);
  if (!Number.isSafeInteger(limit) || limit < 1) throw new UsageError("--limit: give a number from 1 on.");
  const { url, weir } = connect(values);
  const output = openOutput();
  const isTable = output.isTerminal && values.json !== true;
  const table = isTable ? createEventTable(process.stdout.columns) : undefined;
  const asked = { filter, orderBy: values.oldest ? "time" : "time desc" };
  let [pageToken, left] = ["", limit];
  let total: Total | undefined;
  try {
    do {
      const summaries = [isTable && pageToken === "" ? Summary.TOTAL : Summary.NONE];
      const pageSize = Math.min(left, MAX_PAGE);
      const page = await weir.search.searchEvents({ ...asked, pageSize, pageToken, summaries });
      total ??= page.total;
      await write(output, page.events, table?.row ?? toJsonLine);
      left -= page.events.length;
      pageToken = page.nextPageToken;
    } while (pageToken !== "" && left > 0 && !output.closed.aborted);
  } catch (error) {
    return failed(error, `The search at ${url}`);
  }
  if (isTable) await output.write(`${footer(limit - left, total)}\n`);
  return 0;
}

/** The one filter that a command is given; "" where there is none. Throws a UsageError where there are several. */
export function oneFilter([filter = "", ...more]: readonly string[]): string {
  if (more.length > 0) {
    throw new UsageError("Give one filter, in quotes: 'type = \"com.acme.order.*\" time >= now-1h'");
  }
  return filter;
}

/** Says on standard error why a call failed, or the output; gives the exit code. Throws what is no such failure. */
export function failed(error: unknown, what: string): number {
  if (error instanceof OutputError) {
    process.stderr.write(`${what} failed:\n  ${error.message}\n`);
    return 3;
  }
  const known = weirErrorOf(error);
  if (known === undefined) throw error;
  return explain(known, what);
}

/** Says on standard error what Weir answered to something that failed; gives the exit code. */
export function explain(known: WeirError, what: string): number {
  const lines =
    known.violations.length > 0
      ? known.violations.map(({ field, description }) => `  ${field}: ${description}\n`).join("")
      : `  ${known.message}\n`;
  process.stderr.write(`${what} failed:\n${lines}`);
  return known.code === INVALID_ARGUMENT ? 2 : 3;
}

async function write(
  output: Output,
  events: readonly Event[],
  lineOf: (event: Event) => string,
): Promise<void> {
  if (events.length > 0) await output.write(events.map(lineOf).join(""));
}

function footer(shown: number, total: Total | undefined): string {
  if (total === undefined)
    return `${formatCount(shown)} events are shown; how many match in all could not be counted in time.`;
  const all = total.capped ? "more than 10,000" : formatCount(Number(total.count));
  return shown === 0 ? "No event matches." : `${formatCount(shown)} of ${all} events.`;
}

/** The event as a line of CloudEvents' JSON format, with its time as the producer wrote it. */
export function toJsonLine({ cloudEvent, timeText }: Event): string {
  if (cloudEvent === undefined) return "";
  const time = cloudEvent.attributes["time"];
  if (time === undefined || timeText === "") return `${toJson(cloudEvent)}\n`;
  const written = { ...time, attr: { case: "ceString" as const, value: timeText } };
  return `${toJson({ ...cloudEvent, attributes: { ...cloudEvent.attributes, time: written } })}\n`;
}

function toJson(event: CloudEvent): string {
  const plain = formatCloudEvent(event);
  const json = escapeControls(plain);
  if (json === plain) return json;
  const payloadOf = (each?: CloudEvent): Buffer => Buffer.from(dataOf(each) ?? []);
  const data = payloadOf(event);
  if (data.equals(payloadOf(parseCloudEvent(json).event))) return json;
  // The escape would change the bytes of a payload that is JSON.
  const head = formatCloudEvent({ ...event, data: { case: undefined } }).slice(0, -1);
  return `${head},"data_base64":"${data.toString("base64")}"}`;
}
