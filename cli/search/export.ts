import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { type WeirClient, type WeirError, weirErrorOf } from "../../sdk/index.ts";
import { connect, CONNECTION_HELP, CONNECTION_OPTIONS } from "../command/connection.ts";
import { type Output, openOutput } from "../output/output.ts";
import { formatCount, formatRate, showProgress } from "../output/progress.ts";
import { failed, oneFilter, toJsonLine } from "./search.ts";
import { stopOnSignals } from "../command/stop.ts";
import { createResumePoint, type ResumePoint } from "../output/resume-point.ts";

/** What `weir export --help` prints. */
export const EXPORT_HELP: string = `Usage: weir export [FILTER] [options] > FILE.jsonl

Writes the stored events that match, with their data, as CloudEvents in the JSON format, one on each line: what
\`weir send\` takes. FILTER is one argument, such as 'type = "com.acme.order.*" time >= now-7d'; docs/filter.md has the
language. Without it: all events.

  --oldest           the oldest first; else the newest
  --resume TOKEN     goes on where an export was broken off, with the same FILTER and order
${CONNECTION_HELP}
Where the connection breaks, it goes on by itself. When it cannot, it says with which token the export goes on:
\`>> FILE.jsonl\` then adds what is missing, each event once. Through a pipe the last ones come again, since what is in it
is lost where its reader ends.

The token needs the scope events.read. Exit code: 0 all was written; 2 the command or its filter is wrong; 3 it was
broken off.
`;

/** So often the export is tried again without having got on, with pauses that double from the first on. */
const MAX_TRIES = 6;
const FIRST_PAUSE_MS = 250;
/** gRPC's codes of what may pass: CANCELLED, UNKNOWN, DEADLINE_EXCEEDED, RESOURCE_EXHAUSTED, ABORTED, INTERNAL, UNAVAILABLE. */
const MAY_PASS: readonly number[] = [1, 2, 4, 8, 10, 13, 14];

/** `weir export`. Resolves with the exit code. */
export async function exportEvents(args: readonly string[]): Promise<number> {
  const { values, positionals } = parseArgs({
    args: [...args],
    allowPositionals: true,
    options: { ...CONNECTION_OPTIONS, oldest: { type: "boolean" }, resume: { type: "string" } },
  });
  const filter = oneFilter(positionals);
  const { url, weir } = connect(values);
  using stop = stopOnSignals();
  const output = openOutput(stop.signal);
  const orderBy = values.oldest ? "time" : "time desc";
  const place = { filter, orderBy, pageToken: values.resume ?? "" };
  const trail = createResumePoint(output, place.pageToken);
  const started = performance.now();
  let written = 0;
  let error: unknown;
  {
    const line = (): string =>
      `${formatCount(written)} events written, ${formatRate(written, performance.now() - started)}`;
    // On a terminal the events themselves show it, and the line would stand between them.
    using _ = output.isTerminal ? undefined : showProgress(process.stderr, line);
    error = await copy(
      { weir, output, place, trail, signal: AbortSignal.any([stop.signal, output.closed]) },
      (events) => {
        written += events;
      },
    );
  }
  if (await output.wasClosedByReader()) return 3;
  if (error === undefined) {
    if (process.stderr.isTTY) process.stderr.write(`${formatCount(written)} events written.\n`);
    return 0;
  }
  const code = stop.signal.aborted ? 3 : failed(error, `The export at ${url}`);
  if (place.pageToken !== "") {
    const from = trail.position === "" ? "" : ` with --resume ${trail.position}`;
    process.stderr.write(
      `Broken off after ${formatCount(written)} events. To go on: the same command${from} >> FILE\n${trail.note}`,
    );
  }
  return output.end(code);
}

/** A statement that took too long takes as long again. */
function mayPass({ code, reason }: WeirError): boolean {
  return MAY_PASS.includes(code) && reason !== "QUERY_TIMEOUT";
}

interface Copy {
  readonly weir: WeirClient;
  readonly output: Output;
  /** The token moves on as events are written. */
  readonly place: { readonly filter: string; readonly orderBy: string; pageToken: string };
  readonly trail: ResumePoint<string>;
  readonly signal: AbortSignal;
}

/** Writes events until there are no more, over broken connections; resolves with what ended it before. */
async function copy(
  { weir, output, place, trail, signal }: Copy,
  onWritten: (events: number) => void,
): Promise<unknown> {
  for (let tries = 0; ;) {
    try {
      // The server bounds a stream's life; when that ends, it is opened again.
      for await (const { events, nextPageToken } of weir.search.exportEvents(place, {
        signal,
        timeoutMs: 0,
      })) {
        const text = events.map(toJsonLine).join("");
        if (!(await output.write(text))) return signal.reason;
        place.pageToken = nextPageToken;
        trail.advance(nextPageToken, text);
        onWritten(events.length);
        tries = 0;
      }
      return undefined;
    } catch (error) {
      tries += 1;
      const known = weirErrorOf(error);
      if (signal.aborted || known === undefined || !mayPass(known) || tries >= MAX_TRIES) return error;
      await sleep(Math.max(known.retryAfterMs ?? 0, FIRST_PAUSE_MS * 2 ** tries), undefined, {
        signal,
      }).catch(() => {});
    }
  }
}
