import { setTimeout as sleep } from "node:timers/promises";

import { Option } from "commander";

import {
  createWeirClient,
  type Event,
  type WeirClient,
  type WeirError,
  weirErrorOf,
} from "../../sdk/index.ts";
import { filterArgument } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { connect, type ConnectionOptions } from "../command/connection.ts";
import { Code, hasCode, reportFailure } from "../command/failure.ts";
import { stopOnSignals } from "../command/stop.ts";
import { type Timestamp } from "../command/time.ts";
import { UsageError } from "../command/usage-error.ts";
import { warnOfUnknownTypes } from "../event-types/unknown-types.ts";
import { toJsonLine } from "../output/event-json.ts";
import { openOutput, type Output } from "../output/output.ts";
import { formatRate, plural, showProgress } from "../output/progress.ts";
import { createResumePoint, type ResumePoint } from "../output/resume-point.ts";
import { CSV_HEADER, hidesText, toCsvRow, toReadableLine } from "./export-formats.ts";
import { describeScan } from "./scan-progress.ts";

const FORMATS = { exact: toJsonLine, readable: toReadableLine, csv: toCsvRow };

interface Options extends ConnectionOptions {
  readonly format: keyof typeof FORMATS;
  readonly json?: true;
  readonly oldest?: true;
  readonly resume?: string;
}

/** Consecutive attempts without progress before giving up. The pause doubles after each one. */
const MAX_ATTEMPTS = 6;
const BASE_PAUSE_MS = 250;
const TRANSIENT_CODES = [
  Code.Canceled,
  Code.Unknown,
  Code.DeadlineExceeded,
  Code.ResourceExhausted,
  Code.Aborted,
  Code.Internal,
  Code.Unavailable,
];

/** Defines `weir export`. */
export function define(command: WeirCommand): void {
  command
    .description(
      "Export stored events with their data, newest first, as one JSON CloudEvent per line. weir send accepts the " +
        "output.\n\n" +
        "The export reconnects if the connection breaks. If it has to stop, it prints a token for --resume. Appending to " +
        "the same file with >> then adds exactly the missing events. In a pipe, the last events are repeated, because data " +
        "left in a pipe is lost when its reader exits.",
    )
    .addArgument(filterArgument('type = "com.acme.order.*" time >= now-7d'))
    .addOption(
      new Option(
        "--format <format>",
        "exact keeps every byte of the data, in base64 if needed; readable writes it as JSON or text, for jq; csv is for spreadsheets",
      )
        .choices(Object.keys(FORMATS))
        .default("exact"),
    )
    .option("--oldest", "export the oldest events first")
    .option("--resume <token>", "resume an interrupted export with the same filter and order")
    .option("--json", "print JSON lines, which is also the default")
    .connectionOptions("the scope events.read")
    .exitCodes({
      0: "all events were written",
      2: "invalid arguments or filter",
      3: "the export was interrupted",
    })
    .handler(exportEvents);
}

async function exportEvents(options: Options, filter = ""): Promise<number> {
  if (options.json && options.format === "csv") throw new UsageError("Use either --json or --format csv.");
  const { url, client } = connect(options, createWeirClient);
  using stop = stopOnSignals();
  const output = openOutput(stop.signal);
  const request = {
    filter,
    orderBy: options.oldest ? "time" : "time desc",
    pageToken: options.resume ?? "",
    allowPartial: true,
  };
  const resumePoint = createResumePoint(output, request.pageToken);
  const started = performance.now();
  let [written, scanned] = [0, ""];
  let error: unknown;
  let encoded = 0;
  const found = new Set<string>();
  const format = (event: Event): string => {
    found.add(event.cloudEvent!.type);
    const line = FORMATS[options.format](event);
    if (options.format === "exact" && hidesText(event, line)) encoded += 1;
    return line;
  };
  const header = options.format === "csv" && options.resume === undefined ? CSV_HEADER : "";
  {
    // On a terminal, the events themselves show the progress, except during a scan.
    using progress = showProgress(process.stderr, () =>
      output.isTerminal && scanned === ""
        ? ""
        : `${plural(written, "event")} written${scanned || `, ${formatRate(written, performance.now() - started)}`}`,
    );
    const write = (text: string): Promise<boolean> => {
      if (output.isTerminal) progress.clear();
      return output.write(text);
    };
    const signal = AbortSignal.any([stop.signal, output.closed]);
    error = await copy(
      { client, write, request, resumePoint, signal, header, format },
      (events, searchedTo) => {
        written += events;
        scanned = describeScan(searchedTo, options.oldest);
      },
    );
  }
  if (await output.wasClosedByReader()) return 3;
  if (encoded > 0) {
    const subject = plural(encoded, "event has its", "events have their");
    process.stderr.write(
      `${subject} text in data_base64, which keeps every byte. To read it as data, add --format readable.\n`,
    );
  }
  if (error === undefined) {
    if (process.stderr.isTTY) process.stderr.write(`${plural(written, "event")} written.\n`);
    await warnOfUnknownTypes(options, filter, { found });
    return 0;
  }
  const code = stop.signal.aborted ? 3 : reportFailure(error, `weir export at ${url}`);
  if (request.pageToken !== "") {
    const flag = resumePoint.position === "" ? "" : ` with --resume ${resumePoint.position}`;
    process.stderr.write(
      `Interrupted after ${plural(written, "event")}${scanned}. To resume, run the same command${flag} >> FILE\n${resumePoint.note}`,
    );
  }
  return output.end(code);
}

/** A query that timed out would time out again. */
function isTransient(error: WeirError): boolean {
  return hasCode(error, ...TRANSIENT_CODES) && error.reason !== "QUERY_TIMEOUT";
}

interface Copy {
  readonly client: WeirClient;
  readonly write: Output["write"];
  /** `pageToken` advances as events are written. */
  readonly request: {
    readonly filter: string;
    readonly orderBy: string;
    readonly allowPartial: boolean;
    pageToken: string;
  };
  readonly resumePoint: ResumePoint<string>;
  readonly signal: AbortSignal;
  /** Written with the first message, so that an export that is rejected writes nothing. */
  readonly header: string;
  readonly format: (event: Event) => string;
}

/** Writes all remaining events, reconnecting as needed. Resolves with the error that stopped it early, if any. */
async function copy(
  { client, write, request, resumePoint, signal, header, format }: Copy,
  onWritten: (events: number, searchedTo: Timestamp | undefined) => void,
): Promise<unknown> {
  let prefix = header;
  for (let attempts = 0; ;) {
    try {
      // The server limits the lifetime of a stream. Reaching that limit is retried like a broken connection.
      for await (const { events, nextPageToken, searchedTo } of client.search.exportEvents(request, {
        signal,
        timeoutMs: 0,
      })) {
        const text = prefix + events.map(format).join("");
        if (text !== "" && !(await write(text))) return signal.reason;
        prefix = "";
        request.pageToken = nextPageToken;
        resumePoint.advance(nextPageToken, text);
        onWritten(events.length, searchedTo);
        attempts = 0;
      }
      if (prefix !== "") await write(prefix);
      return undefined;
    } catch (error) {
      attempts += 1;
      const weirError = weirErrorOf(error);
      if (signal.aborted || weirError === undefined || !isTransient(weirError) || attempts >= MAX_ATTEMPTS)
        return error;
      const pauseMs = Math.max(weirError.retryAfterMs ?? 0, BASE_PAUSE_MS * 2 ** attempts);
      await sleep(pauseMs, undefined, { signal }).catch(() => {});
    }
  }
}
