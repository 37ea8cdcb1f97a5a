import { type DestinationStream, type Logger as PinoLogger, pino, stdTimeFunctions } from "pino";
import { OperatorError } from "./service.ts";
import { type LogLevel } from "./settings/process.ts";
import { openStdout } from "./stdout.ts";

/**
 * The fields of a log line. An `error` is written with its causes and, unless it is an OperatorError, its stack. Values
 * of fields such as `authorization`, `token` and `password` are never written.
 */
export type LogFields = Readonly<Record<string, unknown>>;

/** The structured log of a process. Messages are fixed text; variable data goes into fields. */
export interface Logger {
  debug(message: string, fields?: LogFields): void;
  info(message: string, fields?: LogFields): void;
  warn(message: string, fields?: LogFields): void;
  error(message: string, fields?: LogFields): void;
  /**
   * Returns a child logger. Its name is appended to `scope` ("server.ingest") and its fields are added to every line.
   */
  scope(name: string, fields?: LogFields): Logger;
}

/** How a process logs. */
export interface LogOptions {
  /** The process name, which is the first part of every scope. */
  readonly name: string;
  /** Lines below this level are omitted. */
  readonly level: LogLevel;
  /** json: one object per line; pretty: human-readable; auto: pretty if standard output is a terminal. */
  readonly format: "auto" | "json" | "pretty";
  /** Where lines go; standard output by default. */
  readonly to?: DestinationStream;
}

/** The message of the lines from which an operator repeats changes after a restore. Other lines cannot crowd them out. */
export const AUDIT_MESSAGE = "Audited change";
const AUDIT_LINE_END = `"message":"${AUDIT_MESSAGE}"}\n`;

const SECRET_NAMES = ["authorization", "cookie", "password", "secret", "token"];
const SECRET_PATHS = ["", "*.", "*.*."].flatMap((prefix) => SECRET_NAMES.map((name) => prefix + name));

/** Matches credentials inside text, such as a library's error message: bearer tokens, JWTs and passwords in URLs. */
const CREDENTIALS =
  /\bBearer\s+[\w.~+/=-]+|\beyJ[\w-]{8,}\.[\w-]+\.[\w-]*|(?<=:\/\/[^\s:@/"\\]*:)[^\s@/"\\]+(?=@)/gi;

/** Matches the secrets of API keys and tenant tokens. */
const ISSUED_TOKENS = /weir_(?:ak_|tt_x?|vt_)[0-9a-f]{16,}/g;

const chosenKeys: string[] = [];

/** Makes {@link hideIssuedTokens} also replace a key that the operator chose, which no pattern can recognise. */
export function hideKey(secret: string): void {
  chosenKeys.push(JSON.stringify(secret).slice(1, -1), secret);
}

/** Replaces the secrets of API keys and tenant tokens in a text. */
export function hideIssuedTokens(text: string): string {
  return chosenKeys
    .reduce((rest, key) => rest.replaceAll(key, "[hidden]"), text)
    .replace(ISSUED_TOKENS, "[hidden]");
}

/** Replaces bearer tokens, JWTs, the tokens that Weir issues and the passwords of URLs in a text. */
export function hideCredentials(text: string): string {
  return hideIssuedTokens(text.replace(CREDENTIALS, "[hidden]"));
}

/** A logger that discards everything. */
export const silentLogger: Logger = {
  debug() {},
  info() {},
  warn() {},
  error() {},
  scope: () => silentLogger,
};

/** Creates the logger of a process. It does not wait for a blocked standard output: see stdout.ts. */
export async function createLogger(options: LogOptions): Promise<Logger> {
  const terminal = options.to === undefined && process.stdout.isTTY;
  const { to } = options;
  const write = to
    ? (line: string): void => to.write(line)
    : openStdout((count) =>
        log.warn("Log lines were dropped, because standard output did not accept them", { count }),
      );
  const pretty = options.format === "pretty" || (options.format === "auto" && terminal);
  const format = pretty
    ? await prettyFormatter(terminal && process.stdout.hasColors())
    : (line: string): string => line;
  const logger = pino(
    {
      level: options.level,
      base: null,
      timestamp: stdTimeFunctions.isoTime,
      messageKey: "message",
      formatters: { level: (label) => ({ level: label }) },
      serializers: { error: describeError },
      redact: { paths: SECRET_PATHS, censor: "[hidden]" },
      hooks: { streamWrite: hideCredentials },
    },
    { write: (line) => write(format(line), line.endsWith(AUDIT_LINE_END) ? "audit" : "other") },
  );
  const log: Logger = toLogger(logger, options.name, {});
  return log;
}

async function prettyFormatter(colorize: boolean): Promise<(line: string) => string> {
  // Imported lazily, because only the pretty format needs it.
  const { prettyFactory } = await import("pino-pretty");
  return prettyFactory({
    colorize,
    translateTime: "SYS:HH:MM:ss.l",
    messageKey: "message",
    messageFormat: "{scope}: {message}",
    ignore: "scope",
    errorLikeObjectKeys: ["error"],
    singleLine: true,
  });
}

function toLogger(root: PinoLogger, scope: string, fields: LogFields): Logger {
  const logger = root.child({ scope, ...fields });
  return {
    debug: (message, more) => logger.debug(more ?? {}, message),
    info: (message, more) => logger.info(more ?? {}, message),
    warn: (message, more) => logger.warn(more ?? {}, message),
    error: (message, more) => logger.error(more ?? {}, message),
    scope: (name, more) => toLogger(root, `${scope}.${name}`, { ...fields, ...more }),
  };
}

/**
 * The logged form of an error. It has a fixed set of fields, because libraries attach requests, headers and connections
 * to their errors.
 */
interface DescribedError {
  readonly name: string;
  readonly message: string;
  readonly code?: unknown;
  readonly stack?: string;
  readonly cause?: DescribedError;
  readonly errors?: readonly DescribedError[];
}

const MAX_DEPTH = 5;

function describeError(error: unknown, depth = 0): DescribedError {
  if (!(error instanceof Error)) return { name: typeof error, message: String(error) };
  if (error instanceof OperatorError) return { name: error.name, message: error.message };
  const nested = depth < MAX_DEPTH;
  return {
    name: error.name,
    message: error.message,
    ...("code" in error ? { code: error.code } : {}),
    ...(error.stack === undefined ? {} : { stack: error.stack }),
    ...(nested && error.cause !== undefined ? { cause: describeError(error.cause, depth + 1) } : {}),
    ...(nested && error instanceof AggregateError
      ? { errors: error.errors.slice(0, MAX_DEPTH).map((each: unknown) => describeError(each, depth + 1)) }
      : {}),
  };
}
