import { Option } from "commander";

import { createWeirTailClient, type Event, TailError } from "../../sdk/tail.ts";
import { filterArgument, integer, timestamp } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { connect, type ConnectionOptions } from "../command/connection.ts";
import { connectionNotices } from "../command/connection-notices.ts";
import { reportFailure, reportWeirError } from "../command/failure.ts";
import { stopOnSignals } from "../command/stop.ts";
import { type Timestamp, toDate } from "../command/time.ts";
import { warnOfUnknownTypes } from "../event-types/unknown-types.ts";
import { toJsonLine } from "../output/event-json.ts";
import { createEventTable } from "../output/event-table.ts";
import { openOutput } from "../output/output.ts";
import { createResumePoint } from "../output/resume-point.ts";

interface Options extends ConnectionOptions {
  readonly last?: number;
  readonly from?: Timestamp;
  readonly cursor?: string;
  readonly withData?: true;
  readonly json?: true;
}

const BEHIND = "Storing is behind, so new events appear late. To see why, run: weir status\n";

/** Defines `weir tail`. */
export function define(command: WeirCommand): void {
  command
    .description(
      "Follow events as they are stored, until Ctrl-C. Each event appears once, in order per key. By default, it starts " +
        "with events stored after it has connected.\n\n" +
        "On a terminal, prints a table. Otherwise prints one JSON CloudEvent per line. If the connection breaks or the " +
        "server stops, it says so on standard error and resumes automatically.",
    )
    .addArgument(filterArgument("severity >= ERROR"))
    .addOption(
      new Option("--last <n>", "start with the newest n matching events (1 to 1000)")
        .argParser(integer(1, 1_000))
        .conflicts(["from", "cursor"]),
    )
    .addOption(
      new Option(
        "--from <time>",
        "start with events accepted or replayed since this time (RFC 3339, or now-1h)",
      )
        .argParser(timestamp)
        .conflicts("cursor"),
    )
    .option("--cursor <cursor>", "resume from the cursor that an earlier tail printed")
    .option("--with-data", "include each event's data (implies --json)")
    .option("--json", "print JSON lines even on a terminal")
    .connectionOptions("the scope events.read")
    .exitCodes({
      0: "stopped by a signal, or because the output pipe was closed",
      2: "invalid arguments or filter",
      3: "Weir rejected the request, or the output failed",
    })
    .handler(tail);
}

async function tail(options: Options, filter = ""): Promise<number> {
  const { last, from, cursor, withData } = options;
  const { url, client } = connect(options, createWeirTailClient);
  await warnOfUnknownTypes(options, filter);
  using stop = stopOnSignals();
  const output = openOutput(stop.signal);
  const isTable = output.isTerminal && !options.json && !withData;
  // Read the width for every row, because the terminal may be resized.
  const format = isTable ? (event: Event) => createEventTable(process.stdout.columns).row(event) : toJsonLine;
  const { onLost, onOpen } = connectionNotices(url);
  const resumePoint = createResumePoint(output, cursor);
  /** While an event is being written, `events.cursor` is already past it. */
  let isWriting = false;
  let hasFailed = false;
  let wasBehind = false;
  const events = client.tail({
    filter,
    cursor,
    last,
    fromTime: from && toDate(from),
    withData,
    onLost(error) {
      hasFailed = true;
      onLost(error);
    },
    onOpen() {
      onOpen();
      if (hasFailed && events.cursor === undefined && from === undefined) printLateStart(options);
      // The tail sets its cursor just after this callback returns.
      queueMicrotask(() => resumePoint.advance(events.cursor));
    },
    onStoringBehind(isBehind) {
      if (isBehind !== wasBehind) process.stderr.write(isBehind ? BEHIND : "Storing has caught up.\n");
      wasBehind = isBehind;
    },
    signal: AbortSignal.any([stop.signal, output.closed]),
  });
  const printResumeHint = (): void => {
    if (!isWriting) resumePoint.advance(events.cursor);
    printCursor(options, resumePoint.position, "To resume");
    process.stderr.write(resumePoint.note);
  };
  try {
    for await (const event of events) {
      isWriting = true;
      const text = format(event);
      if (!(await output.write(text))) break;
      isWriting = false;
      resumePoint.advance(events.cursor, text);
    }
  } catch (error) {
    const what = `weir tail at ${url}`;
    const code =
      error instanceof TailError ? reportWeirError(error.answer, what) : reportFailure(error, what);
    const oldest = error instanceof TailError ? error.oldestCursor : undefined;
    if (oldest !== undefined) printCursor(options, oldest, "To continue from the oldest valid cursor");
    else if (code === 3) printResumeHint();
    return code;
  }
  if (!(await output.wasClosedByReader())) printResumeHint();
  return output.end(0);
}

/** Without a cursor or a time, the starting position is chosen when the first stream opens. */
function printLateStart(options: Options): void {
  const launchTime = new Date(performance.timeOrigin).toISOString();
  const missed = options.last === undefined ? "are not shown" : "may not all be shown";
  process.stderr.write(
    `The tail starts only now, so events stored while it was connecting ${missed}. ` +
      `To see them, ${rerunWith(options, `--from ${launchTime}`)}\n`,
  );
}

function printCursor(options: Options, cursor: string | undefined, purpose: string): void {
  if (cursor !== undefined) process.stderr.write(`${purpose}, ${rerunWith(options, `--cursor ${cursor}`)}\n`);
}

/** Says how to run the command from another starting point, which conflicts with --last and --from. */
function rerunWith({ last, from }: Options, start: string): string {
  if (last === undefined && from === undefined) return `run the same command with ${start}`;
  return `run the same command without ${last === undefined ? "--from" : "--last"} and with ${start}`;
}
