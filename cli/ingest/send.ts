import { accessSync, constants } from "node:fs";
import { join, parse } from "node:path";

import { Option } from "commander";

import { createWeirClient, type PublishError, type Publisher, type WeirClient } from "../../sdk/index.ts";
import { type WeirCommand } from "../command/command.ts";
import { connect, type ConnectionOptions } from "../command/connection.ts";
import { Code, hasCode } from "../command/failure.ts";
import { type Stop, stopOnSignals } from "../command/stop.ts";
import { parseTimeZone } from "../command/time-zone.ts";
import { UsageError } from "../command/usage-error.ts";
import { openOutput } from "../output/output.ts";
import { formatBar, formatCount, formatRate, plural, showProgress } from "../output/progress.ts";
import { type Checker, createChecker } from "./checker.ts";
import { dryRun } from "./dry-run.ts";
import { encodingName } from "./encoding.ts";
import { openInput } from "./input.ts";
import { type Ledger, openLedger, type Rejection } from "./ledger.ts";
import { createOutageNotice, type OutageNotice, printNotice, reportIfUnreachable } from "./outage.ts";
import { type InputRecord } from "./record.ts";
import { type ReadOptions, readRecords } from "./records.ts";
import { describeEarlierFiles } from "./refused-file.ts";
import { addRowOptions, rowOptionsOf } from "./rows/options.ts";
import { type RowOptions } from "./reading-options.ts";

interface Options extends ConnectionOptions, ReadOptions {
  readonly dryRun?: true;
  readonly refused?: string;
}

/** Codes that mean that the event itself is invalid. */
const INVALID_EVENT_CODES: readonly number[] = [Code.InvalidArgument, Code.OutOfRange];
/** Reasons that mean the same: it is too large even when sent alone, cannot be encoded, or has a denied source. */
const INVALID_EVENT_REASONS: readonly string[] = [
  "MESSAGE_TOO_LARGE",
  "INVALID_ATTRIBUTES",
  "SOURCE_NOT_ALLOWED",
];
/** Limits on the records held while the oldest is unfinished. The last record may exceed the byte limit. */
const MAX_WAITING = 20_000;
const MAX_WAITING_BYTES = 64 * 1024 * 1024;
const SAVE_EVERY_MS = 250;

/** Defines `weir send`. */
export function define(command: WeirCommand): void {
  command
    .description(
      "Send events from files or standard input.\n\n" +
        "JSON input has CloudEvents one per line, indented, or in an array. CSV input (.csv, .tsv) has a header row of " +
        'attribute names, optionally including "data", then one row per event; an empty cell is an absent attribute. A ' +
        "file of refused records can be corrected and sent again.\n\n" +
        "With --rows-as-data, the input is an ordinary table or a log in JSON, and each row becomes the payload of an event. " +
        "Sending the file again with the same options adds only the rows that are new.\n\n" +
        "Progress is saved in FILE.weir-send.json, so running the same command again resumes an interrupted run. Sending " +
        "an event twice is safe: Weir stores each source, id and time once.",
    )
    .argument("<file...>", 'the files to send, in order, or "-" for standard input')
    .addOption(
      new Option(
        "--format <format>",
        "input format; by default csv for .csv and .tsv files, otherwise json, which includes ndjson",
      ).choices(["ndjson", "csv", "json"]),
    )
    .option(
      "--encoding <name>",
      "the encoding of input without a byte order mark, such as windows-1252 (default: utf-8)",
      encodingName,
    )
    .option(
      "--time-zone <zone>",
      "the time zone for times that have no UTC offset, such as UTC or Europe/Berlin",
      parseTimeZone,
    )
    .option(
      "--null <text>",
      "the text of a missing value in CSV, such as NULL, besides \\N and an empty cell; '' makes NULL plain text",
    )
    .option("--dry-run", "check the input without contacting Weir or writing any file")
    .option(
      "--refused <file>",
      "a new file for refused records and their reasons, removed if it stays empty (default: orders.refused.ndjson " +
        "for orders.csv, or stdin.refused.ndjson for a pipe, numbered if the name is taken)",
    )
    .connectionOptions("the scope events.write")
    .exitCodes({
      0: "every event was acknowledged",
      1: "some records were refused",
      2: "invalid arguments or input",
      3: "sending was interrupted",
    })
    .handler(send);
  addRowOptions(command);
}

async function send(options: Options, names: readonly string[]): Promise<number> {
  const rows = rowOptionsOf(options);
  if (names.length > 1) checkSeveral(options, names);
  const connection = options.dryRun ? undefined : connect(options, createWeirClient);
  const checker = createChecker((message) => printNotice(process.stderr, message), options.dryRun);
  let code = 0;
  for (const name of names) {
    checker.startFile(name);
    const file = { name, label: names.length > 1 ? `${name}: ` : "", options, rows, checker };
    try {
      code = Math.max(code, await (connection === undefined ? checkFile(file) : sendFile(file, connection)));
    } catch (error) {
      throw error instanceof UsageError ? new UsageError(`${file.label}${error.message}`) : error;
    }
    if (code === 3) break;
  }
  return code;
}

/** Finds a mistyped name before anything is sent. */
function checkSeveral(options: Options, names: readonly string[]): void {
  if (options.refused !== undefined)
    throw new UsageError(
      "--refused takes one input. Omit it, and each file gets its own file of refused records.",
    );
  if (names.indexOf("-") !== names.lastIndexOf("-"))
    throw new UsageError("Standard input can be read only once.");
  for (const name of names.filter((each) => each !== "-")) {
    try {
      accessSync(name, constants.R_OK);
    } catch (error) {
      throw new UsageError(`Cannot read ${name}: ${(error as Error).message}`);
    }
  }
}

interface InputFile {
  readonly name: string;
  /** What to print before the file's summary. */
  readonly label: string;
  readonly options: Options;
  readonly rows: RowOptions | undefined;
  readonly checker: Checker;
}

async function checkFile({ name, label, options, checker }: InputFile): Promise<number> {
  using input = await openInput(name);
  const records = readRecords(input.read(new AbortController().signal), name, options, checker.reportTitle);
  const { summary, refused } = await dryRun(records, checker);
  await openOutput().write(`${label}${summary}\n`);
  return refused > 0 ? 1 : 0;
}

async function sendFile(
  { name, label, options, rows, checker }: InputFile,
  { url, client }: { readonly url: string; readonly client: WeirClient },
): Promise<number> {
  using input = await openInput(name);
  const state = input.size === undefined ? undefined : `${name}.weir-send.json`;
  using ledger = openLedger({
    state,
    refused: options.refused ?? refusedFileOf(state && name),
    isRefusedExplicit: options.refused !== undefined,
    url,
    options: rows,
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
    using _probe = reportIfUnreachable(process.stderr, url);
    await using publisher = client.publisher({ signal: stop.signal });
    for await (const record of readRecords(input.read(stop.signal), name, options, checker.reportTitle)) {
      if (stop.signal.aborted) break;
      await sendRecord(record, { ledger, publisher, stop, outage, checker });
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
  await openOutput().write(`${label}${summarize(ledger, performance.now() - started)}\n${where}`);
  if (!stop.signal.aborted && ledger.counts.refused === 0 && state !== undefined)
    process.stderr.write(describeEarlierFiles(refusedFileOf(name), ledger.refused));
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
    readonly checker: Checker;
  },
): Promise<void> {
  const { ledger, publisher, stop, outage, checker } = to;
  const isFull = (): boolean => ledger.waiting >= MAX_WAITING || ledger.waitingBytes >= MAX_WAITING_BYTES;
  while (isFull() && !stop.signal.aborted) await ledger.oldestFinished;
  const entry = ledger.open(record);
  if (entry === undefined) return checker.remember(record);
  const reject = (rejection: Rejection): void => {
    checker.reportRejection(record.line, rejection);
    entry.reject(rejection);
  };
  const result = checker.check(record);
  if ("rejection" in result) return reject(result.rejection);
  await publisher.ready();
  publisher
    .publish(result.event)
    .then(
      () => {
        outage.reset();
        entry.acknowledge();
      },
      (error: PublishError) => {
        if (isInvalidEvent(error)) {
          const { answer, reason, message } = error;
          const { violations = [] } = answer ?? {};
          reject({ reason, message: answer?.message ?? message, violations });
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
  return `${plural(records - refused, "event")} acknowledged, ${formatCount(refused)} refused, ${speed}`;
}

/** For example, "in/orders.refused.ndjson" for "in/orders.csv", and also for "in/orders.refused-2.ndjson". */
function refusedFileOf(name: string | undefined): string {
  if (name === undefined) return "stdin.refused.ndjson";
  const { dir, name: base } = parse(name);
  return join(dir, `${base.replace(/\.refused(-\d+)?$/, "")}.refused.ndjson`);
}

function isSystemError(error: unknown): error is NodeJS.ErrnoException {
  return error instanceof Error && "syscall" in error;
}
