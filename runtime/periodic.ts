import { type Logger } from "./log.ts";
import { createWakeup, type Wakeup } from "./wakeup.ts";

/** When the next step starts: at once if true, after `waitMs` if given, and otherwise after the interval. */
export type NextStep = boolean | { readonly waitMs: number } | void;

/** A channel whose notifications start the next step early. It is open while the loop runs. */
export interface WakeChannel {
  readonly listener: { on(channel: string, onNotify: () => void): { open(): void; close(): void } };
  readonly channel: string;
}

/** Options of {@link repeat}. */
export interface RepeatOptions {
  /** The time from the end of one step to the start of the next. */
  readonly intervalMs: number;
  readonly signal: AbortSignal;
  /** Also waits before the first step. */
  readonly waitsFirst?: boolean;
  /** Starts the next step early. */
  readonly wakeup?: Wakeup;
  readonly wakeOn?: WakeChannel | undefined;
}

/** Runs one step after another until the signal is aborted. Rejects if a step does: see {@link createPeriodicTask}. */
export async function repeat(
  options: RepeatOptions,
  step: () => Promise<NextStep> | NextStep,
): Promise<void> {
  const { intervalMs, signal, waitsFirst = false, wakeup = createWakeup(), wakeOn } = options;
  const listening = wakeOn?.listener.on(wakeOn.channel, wakeup.notify);
  listening?.open();
  using _closing = { [Symbol.dispose]: () => listening?.close() };
  if (waitsFirst) await wakeup.wait(intervalMs, signal);
  while (!signal.aborted) {
    const next = await step();
    if (next !== true) await wakeup.wait(typeof next === "object" ? next.waitMs : intervalMs, signal);
  }
}

/** A step that runs again and again, and survives its own failures. */
export interface PeriodicTask {
  /** Runs until the signal is aborted. Never rejects. */
  run(signal: AbortSignal): Promise<void>;
  /** Starts the next step without waiting for the interval. */
  readonly wake: () => void;
  /** Why the last step failed, if it did. */
  readonly error: string | undefined;
  /** The same, once the steps have failed for longer than a passing disturbance would explain. */
  readonly lastingError: string | undefined;
}

const LASTING_MS = 15_000;

/**
 * Creates a task that warns when a step fails with a new message, and logs when it works again.
 *
 * @param name what the step does, to start a log message: "Expiring pull leases".
 */
export function createPeriodicTask(
  name: string,
  intervalMs: number,
  log: Logger,
  step: (signal: AbortSignal) => Promise<NextStep>,
  wakeOn?: WakeChannel,
): PeriodicTask {
  const wakeup = createWakeup();
  let lastError: string | undefined;
  let failingSince = 0;
  let isLasting = false;

  async function attempt(signal: AbortSignal): Promise<NextStep> {
    try {
      const next = await step(signal);
      if (lastError !== undefined) log.info(`${name} works again`);
      lastError = undefined;
      return next;
    } catch (error) {
      if (signal.aborted) return;
      const message = `${name} failed: ${error instanceof Error ? error.message : String(error)}`;
      if (message !== lastError) log.warn(`${name} failed and will be retried`, { error });
      if (lastError === undefined) failingSince = performance.now();
      isLasting = performance.now() - failingSince >= LASTING_MS;
      lastError = message;
    }
  }

  return {
    wake: wakeup.notify,
    get error() {
      return lastError;
    },
    get lastingError() {
      return isLasting ? lastError : undefined;
    },
    run: (signal) => repeat({ intervalMs, signal, wakeup, wakeOn }, () => attempt(signal)),
  };
}
