import { parseArgs } from "node:util";

import { type Event, type Tail, TailError } from "../../sdk/tail.ts";
import { connectTail, CONNECTION_HELP, CONNECTION_OPTIONS } from "../command/connection.ts";
import { createEventTable } from "../output/event-table.ts";
import { openOutput } from "../output/output.ts";
import { explain, failed, oneFilter, toJsonLine } from "../search/search.ts";
import { stopOnSignals } from "../command/stop.ts";
import { parseTime } from "../command/time.ts";
import { createResumePoint } from "../output/resume-point.ts";
import { UsageError } from "../command/usage-error.ts";

/** What `weir tail --help` prints. */
export const TAIL_HELP: string = `Usage: weir tail [FILTER] [options]

Shows events as they are stored, each once, those of a key in their order, until Ctrl-C. FILTER is one argument, such as
'severity >= ERROR'; docs/filter.md has the language. Without it: all events.

On a terminal each is a row. Else each line is an event as a CloudEvent in the JSON format. Where the connection breaks, or
the server stops, it says so on standard error and goes on where it was, by itself.

  --last N           begins with the newest N events that match, 1 to 1,000; else with what is stored from now on
  --from TIME        begins where the log was at a time of RFC 3339, such as 2026-11-01T09:30:00Z: with what was accepted
                     or replayed since
  --cursor CURSOR    goes on where an earlier one was ended: it said with which cursor
  --with-data        events with their data; a row has no room for them, so they come as lines of JSON
  --json             lines of JSON on a terminal too
${CONNECTION_HELP}
The token needs the scope events.read. Exit code: 0 it was ended; 2 the command or its filter is wrong; 3 it was refused.
`;

/** `weir tail`. Resolves with the exit code. */
export async function tail(args: readonly string[]): Promise<number> {
  const { values, positionals } = parseArgs({
    args: [...args],
    allowPositionals: true,
    options: {
      ...CONNECTION_OPTIONS,
      last: { type: "string" },
      from: { type: "string" },
      cursor: { type: "string" },
      "with-data": { type: "boolean" },
      json: { type: "boolean" },
    },
  });
  const filter = oneFilter(positionals);
  const { last, from, cursor, "with-data": withData = false } = values;
  if ([last, from, cursor].filter((start) => start !== undefined).length > 1)
    throw new UsageError("It begins at one place: give --last, --from or --cursor.");
  const start = {
    cursor,
    ...(last !== undefined && { last: countOf(last) }),
    ...(from !== undefined && { fromTime: timeOf(from) }),
  };
  const { url, weir } = connectTail(values);
  using stop = stopOnSignals();
  const output = openOutput(stop.signal);
  const isTable = output.isTerminal && values.json !== true && !withData;
  // A terminal may become wider or narrower meanwhile.
  const toText = isTable ? (event: Event) => createEventTable(process.stdout.columns).row(event) : toJsonLine;
  const { onLost, onOpen } = notices(url);
  const trail = createResumePoint(output, cursor);
  /** While an event is written, `events` is past it already. */
  let isWriting = false;
  const events = weir.tail({
    ...start,
    onLost,
    onOpen() {
      onOpen();
      // It has its cursor once this has returned.
      queueMicrotask(() => trail.advance(events.cursor));
    },
    filter,
    withData,
    signal: AbortSignal.any([stop.signal, output.closed]),
  });
  const sayHowToGoOn = (): void => {
    if (!isWriting) trail.advance(events.cursor);
    sayCursor(trail.position, "To go on from here");
    process.stderr.write(trail.note);
  };
  try {
    for await (const event of events) {
      isWriting = true;
      const text = toText(event);
      if (!(await output.write(text))) break;
      isWriting = false;
      trail.advance(events.cursor, text);
    }
  } catch (error) {
    const what = `The tail at ${url}`;
    const code = error instanceof TailError ? explain(error.answer, what) : failed(error, what);
    const oldest = error instanceof TailError ? error.oldestCursor : undefined;
    if (oldest !== undefined) sayCursor(oldest, "To see what is still there");
    else if (code === 3) sayHowToGoOn();
    return code;
  }
  if (!(await output.wasClosedByReader())) sayHowToGoOn();
  return output.end(0);
}

/** Tells on standard error of each time in which the stream is lost: once why, and once that it is back. */
function notices(url: string): { onLost: (error: { message: string }) => void; onOpen: () => void } {
  let isLost = false;
  return {
    onLost({ message }) {
      if (!isLost) process.stderr.write(`${url} is lost, and tried again: ${message}\n`);
      isLost = true;
    },
    onOpen() {
      if (isLost) process.stderr.write(`${url} is back: it goes on where it was.\n`);
      isLost = false;
    },
  };
}

function sayCursor(cursor: Tail["cursor"], why: string): void {
  if (cursor !== undefined) process.stderr.write(`${why}: the same command with --cursor ${cursor}\n`);
}

function countOf(text: string): number {
  const count = Number(text);
  if (!Number.isSafeInteger(count) || count < 1 || count > 1_000)
    throw new UsageError("--last: give a number from 1 to 1,000.");
  return count;
}

function timeOf(text: string): Date {
  const millis = parseTime(text);
  if (millis === undefined) throw new UsageError("--from: give a time such as 2026-11-01T09:30:00Z.");
  return new Date(millis);
}
