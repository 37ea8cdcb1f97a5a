/** Stops a command early, on a signal or an error. */
export interface Stop extends Disposable {
  readonly signal: AbortSignal;
  abort(reason: Error): void;
}

/**
 * One Ctrl-C can arrive twice: from the terminal, which signals the whole process group, and from a parent such as npm
 * that forwards it.
 */
const DUPLICATE_SIGNAL_MS = 500;

/**
 * Aborts on the first of these signals. A second signal kills the process, unless it follows the first immediately.
 */
export function stopOnSignals(signals: readonly NodeJS.Signals[] = ["SIGINT", "SIGTERM"]): Stop {
  const controller = new AbortController();
  const removeListeners = (): void => {
    for (const signal of signals) process.off(signal, onSignal);
  };
  let removal: NodeJS.Timeout | undefined;
  const onSignal = (signal: NodeJS.Signals): void => {
    removal ??= setTimeout(removeListeners, DUPLICATE_SIGNAL_MS).unref();
    controller.abort(new Error(`Received ${signal}.`));
  };
  for (const signal of signals) process.on(signal, onSignal);
  return {
    signal: controller.signal,
    abort: (reason) => controller.abort(reason),
    [Symbol.dispose]() {
      // After a signal, keep listening: the command may finish before the duplicate arrives.
      if (removal === undefined) removeListeners();
    },
  };
}
