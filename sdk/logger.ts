/**
 * Where the SDK writes its warnings and errors. Each call gets one string. `console` and a pino logger both implement
 * this interface.
 */
export interface Logger {
  warn(message: string): unknown;
  error(message: string): unknown;
}

/** The option of everything that logs. */
export interface LoggerOptions {
  /**
   * Receives the SDK's warnings and errors. Each warning is logged once, up to 1,000 distinct warnings. Default:
   * `console`.
   */
  readonly logger?: Logger | undefined;
}

/** Keys can come from events, so there could be any number of them. */
const MAX_WARNINGS = 1_000;
const warned = new WeakMap<Logger, Set<string>>();

/** Throws a TypeError for a logger that lacks one of the two methods. */
export function checkLogger({ logger = console }: LoggerOptions): void {
  if (typeof logger?.warn !== "function" || typeof logger.error !== "function")
    throw new TypeError("logger must have the methods warn and error, as console does");
}

/** Writes a message. It never throws, because a broken logger must not decide what becomes of an event. */
export function log({ logger = console }: LoggerOptions, level: keyof Logger, message: string): void {
  try {
    logger[level](`Weir: ${message}`);
  } catch {
    // There is nowhere else to report it.
  }
}

/** Writes a warning, unless this logger has already had one with the same key. */
export function warnOnce({ logger = console }: LoggerOptions, message: string, key: string = message): void {
  const keys = warned.get(logger) ?? new Set();
  if (keys.has(key) || keys.size >= MAX_WARNINGS) return;
  warned.set(logger, keys.add(key));
  log({ logger }, "warn", message);
}
