import { extname, join, parse } from "node:path";

import { Option } from "commander";

import { createWeirClient, type PublishError, type Publisher } from "../../sdk/index.ts";
import { type WeirCommand } from "../command/command.ts";
import { connect, type ConnectionOptions } from "../command/connection.ts";
import { Code, hasCode } from "../command/failure.ts";
import { type Stop, stopOnSignals } from "../command/stop.ts";
import { openOutput } from "../output/output.ts";
import { formatBar, formatCount, formatRate, showProgress } from "../output/progress.ts";
import { openInput } from "./input.ts";
import { type Ledger, openLedger } from "./ledger.ts";
import { createOutageNotice, type OutageNotice } from "./outage.ts";
import { type Format, type InputRecord, readRecords } from "./records.ts";

interface Options extends ConnectionOptions {
  readonly format?: Format;
  readonly refused?: string;
}

/** Codes that mean that the event itself is invalid. */
const INVALID_EVENT_CODES: readonly number[] = [Code.InvalidArgument, Code.OutOfRange];
/** Reasons that mean the same: the event is too large even when sent alone, or cannot be encoded. */
const INVALID_EVENT_REASONS: readonly string[] = ["MESSAGE_TOO_LARGE", "INVALID_ATTRIBUTES"];
/** Limits on the records held while the oldest is unsettled. The last record may exceed the byte limit. */
const MAX_WAITING = 20_000;
const MAX_WAITING_BYTES = 64 * 1024 * 1024;
const SAVE_EVERY_MS = 250;

/** Defines `weir send`. */
export function define(command: WeirCommand): void {
  command
    .description(
      "Send events from a file or standard input.\n\n" +
        "NDJSON input (.ndjson, .jsonl) has one JSON CloudEvent per line. CSV input (.csv) has a header row of attribute " +
        'names, optionally including "data", then one row per event; an empty cell is an absent attribute.\n\n' +
        "Progress is saved in FILE.weir-send.json, so running the same command again resumes an interrupted run. Sending " +
        "an event twice is safe: Weir stores each source, id and time once.",
    )
    .argument("<file>", 'the file to send, or "-" for standard input')
    .addOption(
      new Option(
        "--format <format>",
        "input format; by default csv for .csv files, otherwise ndjson",
      ).choices(["ndjson", "csv"]),
    )
    .option(
      "--refused <file>",
      "a new file for refused records and their reasons, removed if it stays empty (default: FILE.refused.ndjson, or " +
        "stdin.refused.ndjson for a pipe, numbered if the name is taken)",
    )
    .connectionOptions("the scope events.write")
    .exitCodes({
      0: "every event was acknowledged",
      1: "some records were refused",
      2: "invalid arguments or input",
      3: "sending was interrupted",
    })
    .handler(send);
}

async function send(options: Options, name: string): Promise<number> {
  const format = options.format ?? (extname(name).toLowerCase() === ".csv" ? "csv" : "ndjson");
  const { url, client } = connect(options, createWeirClient);
  using input = await openInput(name);
  const state = input.size === undefined ? undefined : `${name}.weir-send.json`;
  using ledger = openLedger({
    state,
    refused: options.refused ?? refusedFileOf(state && name),
    isRefusedExplicit: options.refused !== undefined,
    url,
  });

  using stop = stopOnSignals();
  const started = performance.now();
  const line = (): string => {
    const part = input.size === undefined ? "" : `${formatBar(ledger.position, input.size)}  `;
    return `${part}${summarize(ledger, performance.now() - started)}`;
  };
  const stopOnError = (act: () => void): void => {
    try {
      act();
    } catch (error) {
      stop.abort(error as Error);
    }
  };
  const outage = createOutageNotice(process.stderr, url);
  const saving = setInterval(() => {
    stopOnError(ledger.save);
    outage.check(ledger.waiting > 0);
  }, SAVE_EVERY_MS);
  try {
    using _ = showProgress(process.stderr, line);
    await using publisher = client.publisher({ signal: stop.signal });
    for await (const record of readRecords(input.read(stop.signal), format)) {
      if (stop.signal.aborted) break;
      await sendRecord(record, { ledger, publisher, stop, outage });
    }
  } catch (error) {
    // Only file system errors, from the input or the ledger, are expected here.
    if (!isSystemError(error)) throw error;
    stop.abort(error);
  } finally {
    clearInterval(saving);
  }

  if (stop.signal.aborted) stopOnError(ledger.save);
  else ledger.finish();
  const where = ledger.counts.refused > 0 ? `Refused records and reasons: ${ledger.refused}\n` : "";
  await openOutput().write(`${summarize(ledger, performance.now() - started)}\n${where}`);
  if (!stop.signal.aborted) return ledger.counts.refused > 0 ? 1 : 0;
  const next =
    state === undefined
      ? "Send the whole input again. Events that Weir already has are stored only once."
      : "Run the same command again to resume.";
  process.stderr.write(`Interrupted: ${(stop.signal.reason as Error).message}\n${next}\n`);
  return 3;
}

/** Publishes one record. Resolves when there is room for the next. */
export async function sendRecord(
  record: InputRecord,
  to: {
    readonly ledger: Ledger;
    readonly publisher: Pick<Publisher, "ready" | "publish">;
    readonly stop: Stop;
    readonly outage: OutageNotice;
  },
): Promise<void> {
  const { ledger, publisher, stop, outage } = to;
  const isFull = (): boolean => ledger.waiting >= MAX_WAITING || ledger.waitingBytes >= MAX_WAITING_BYTES;
  while (isFull() && !stop.signal.aborted) await ledger.oldestSettled;
  const entry = ledger.open(record);
  if (entry === undefined) return;
  const { event, violations } = record.parse();
  if (event === undefined) {
    const message = violations.map(({ field, description }) =>
      field === "" ? description : `${field}: ${description}`,
    );
    entry.reject({ reason: violations[0]?.reason ?? "MALFORMED", message: message.join("; "), violations });
    return;
  }
  await publisher.ready();
  publisher
    .publish(event)
    .then(
      () => {
        outage.reset();
        entry.acknowledge();
      },
      (error: PublishError) => {
        if (isInvalidEvent(error)) {
          const { answer, reason, message } = error;
          const { violations = [] } = answer ?? {};
          entry.reject({ reason, message: answer?.message ?? message, violations });
          return;
        }
        entry.abandon();
        stop.abort(error);
      },
    )
    .catch((error: unknown) => stop.abort(error as Error));
}

function isInvalidEvent({ answer, reason }: PublishError): boolean {
  return INVALID_EVENT_REASONS.includes(reason) || hasCode(answer, ...INVALID_EVENT_CODES);
}

function summarize({ counts, before }: Ledger, ms: number): string {
  const { records, refused } = counts;
  const speed = formatRate(records - before.records, ms);
  return `${formatCount(records - refused)} events acknowledged, ${formatCount(refused)} refused, ${speed}`;
}

/** For example, "in/orders.refused.ndjson" for "in/orders.csv". */
function refusedFileOf(name: string | undefined): string {
  if (name === undefined) return "stdin.refused.ndjson";
  const { dir, name: base } = parse(name);
  return join(dir, `${base}.refused.ndjson`);
}

function isSystemError(error: unknown): error is NodeJS.ErrnoException {
  return error instanceof Error && "syscall" in error;
}
