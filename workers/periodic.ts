import { type Listener } from "#postgres/db/listener.ts";
import { type Logger } from "#runtime/log.ts";
import { createWakeup } from "#runtime/wakeup.ts";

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
 * @param name what the step does, to start a log message: "Expiring pull leases".
 * @param step returns true if it has more to do at once.
 * @param wakeOn a channel whose notifications start the next step early.
 */
export function createPeriodicTask(
  name: string,
  intervalMs: number,
  log: Logger,
  step: (signal: AbortSignal) => Promise<boolean | void>,
  wakeOn?: { readonly listener: Listener; readonly channel: string },
): PeriodicTask {
  const wakeup = createWakeup();
  const listener = wakeOn?.listener.on(wakeOn.channel, wakeup.notify);
  let lastError: string | undefined;
  let failingSince = 0;
  let isLasting = false;
  return {
    wake: wakeup.notify,
    get error() {
      return lastError;
    },
    get lastingError() {
      return isLasting ? lastError : undefined;
    },
    async run(signal) {
      listener?.open();
      while (!signal.aborted) {
        try {
          const hasMore = await step(signal);
          if (lastError !== undefined) log.info(`${name} works again`);
          lastError = undefined;
          if (hasMore === true) continue;
        } catch (error) {
          if (signal.aborted) break;
          const message = `${name} failed: ${error instanceof Error ? error.message : String(error)}`;
          if (message !== lastError) log.warn(`${name} failed and will be retried`, { error });
          if (lastError === undefined) failingSince = performance.now();
          isLasting = performance.now() - failingSince >= LASTING_MS;
          lastError = message;
        }
        await wakeup.wait(intervalMs, signal);
      }
      listener?.close();
    },
  };
}
