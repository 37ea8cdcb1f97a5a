import { publicTextOf } from "#core/public-text.ts";
import { HOUR_MS } from "#core/time-units.ts";

import { type Logger } from "./log.ts";
import { createWakeup, type Wakeup } from "./wakeup.ts";

/** When the next step starts: at once if true, after `waitMs` if given, and otherwise after the interval. */
export type NextStep = boolean | { readonly waitMs: number } | void;

/** A channel whose notifications start the next step early. It is open while the loop runs. */
export interface WakeChannel {
  readonly listener: { on(channel: string, onNotify: () => void): { open(): void; close(): void } };
  readonly channel: string;
}

/** Knows for how long nothing has happened. */
export interface Activity {
  /** When something last happened, by `performance.now()`. Infinity while it cannot tell. */
  readonly quietSince: number;
}

/**
 * Lets a loop skip its steps while nothing happens. It is back at its interval as soon as something does, and never skips
 * after a step that named its own wait.
 */
export interface BackOff {
  readonly activity: Activity;
  /** The longest time between two steps. */
  readonly maxMs: number;
}

/** The longest back-off of a poll for events, because their notification can be lost. */
export const EVENT_BACK_OFF_MS = 5_000;
/** The longest back-off of any other loop. */
export const UPKEEP_BACK_OFF_MS = 60_000;
/** A loop backs off only after a step that began this long after the last activity, and so saw what followed from it. */
export const SETTLE_MS = 5_000;

/** The longest wait before a loop retries after an outage. Together with a new login, work resumes within ten seconds. */
export const MAX_RETRY_WAIT_MS = 4_000;

/** Longer than the default timeouts of a connection and a statement together. */
const STUCK_AFTER_MS = 120_000;
/** The `stuckAfterMs` of a loop whose step works through a whole table or backlog. */
export const BULK_STEP_MS: number = HOUR_MS;
const STUCK_CHECK_MS = 10_000;

/** The steps that are running in this process, each with the `performance.now()` at which it counts as stuck. */
const runningSteps = new Set<{ readonly name: string; stuckAt: number }>();

/** The names of this process's loops whose current step is overdue. */
export function listStuckLoops(): string[] {
  return [...runningSteps].filter(({ stuckAt }) => stuckAt <= performance.now()).map(({ name }) => name);
}

/** Logs when a loop gets stuck and when it continues, until the result is disposed. */
export function logStuckLoops(log: Logger): Disposable {
  let logged = new Set<string>();
  const timer = setInterval(() => {
    const stuck = new Set(listStuckLoops());
    for (const task of stuck) if (!logged.has(task)) log.error("A background task is stuck", { task });
    for (const task of logged)
      if (!stuck.has(task)) log.info("A background task is no longer stuck", { task });
    logged = stuck;
  }, STUCK_CHECK_MS).unref();
  return { [Symbol.dispose]: () => clearInterval(timer) };
}

/** Options of {@link repeat}. */
export interface RepeatOptions {
  /** What the loop does, such as "Expiring pull leases". The status and the log show it if the loop gets stuck. */
  readonly name: string;
  /** How long a step may run without progress before the loop is reported as stuck. The default is two minutes. */
  readonly stuckAfterMs?: number;
  /** The time from the end of one step to the start of the next. */
  readonly intervalMs: number;
  readonly signal: AbortSignal;
  /** Also waits before the first step. */
  readonly waitsFirst?: boolean;
  /** Starts the next step early. */
  readonly wakeup?: Wakeup;
  readonly wakeOn?: WakeChannel | undefined;
  readonly backOff?: BackOff | undefined;
}

/**
 * Runs one step after another until the signal is aborted. Rejects if a step does: see {@link createPeriodicTask}.
 * A step that may run for any length of time calls `noteProgress` as it goes, so that it does not count as stuck.
 */
export async function repeat(
  options: RepeatOptions,
  step: (noteProgress: () => void) => Promise<NextStep> | NextStep,
): Promise<void> {
  const { intervalMs, signal, waitsFirst = false, wakeup = createWakeup(), wakeOn, backOff } = options;
  const listening = wakeOn?.listener.on(wakeOn.channel, wakeup.notify);
  listening?.open();
  using _closing = { [Symbol.dispose]: () => listening?.close() };
  if (waitsFirst) await wakeup.wait(intervalMs, signal);
  while (!signal.aborted) {
    const startedAt = performance.now();
    const next = await watchStep();
    if (typeof next === "object") await wakeup.wait(next.waitMs, signal);
    else if (next !== true) await rest(startedAt);
  }

  async function watchStep(): Promise<NextStep> {
    const deadline = (): number => performance.now() + (options.stuckAfterMs ?? STUCK_AFTER_MS);
    const running = { name: options.name, stuckAt: deadline() };
    runningSteps.add(running);
    try {
      return await step(() => void (running.stuckAt = deadline()));
    } finally {
      runningSteps.delete(running);
    }
  }

  async function rest(lastStepAt: number): Promise<void> {
    const until = performance.now() + Math.max(intervalMs, backOff?.maxMs ?? 0);
    for (let waitMs = intervalMs; waitMs > 0; waitMs = Math.min(intervalMs, until - performance.now())) {
      if ((await wakeup.wait(waitMs, signal)) || signal.aborted) return;
      if (backOff === undefined || backOff.activity.quietSince + SETTLE_MS > lastStepAt) return;
    }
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
  options: Pick<RepeatOptions, "wakeOn" | "backOff" | "waitsFirst" | "stuckAfterMs"> = {},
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
      const message = `${name} failed: ${publicTextOf(error)}`;
      if (message !== lastError) log.warn(`${name} failed and will be retried`, { error });
      if (lastError === undefined) failingSince = performance.now();
      isLasting = performance.now() - failingSince >= LASTING_MS;
      lastError = message;
      return { waitMs: intervalMs };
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
    run: (signal) => repeat({ ...options, name, intervalMs, signal, wakeup }, () => attempt(signal)),
  };
}
