/** What ends a command before its end. */
export interface Stop extends Disposable {
  readonly signal: AbortSignal;
  abort(reason: Error): void;
}

/**
 * One Ctrl-C may arrive twice: from the terminal, which signals the whole process group, and again from a parent, such
 * as npm, that passes it on.
 */
const DUPLICATE_SIGNAL_MS = 500;

/** Stops at the first SIGINT or SIGTERM; a second one, the same or the other, ends the process, unless it comes at once. */
export function stopOnSignals(): Stop {
  const controller = new AbortController();
  const signals = ["SIGINT", "SIGTERM"] as const;
  const removeListeners = (): void => {
    for (const signal of signals) process.off(signal, onSignal);
  };
  let removal: NodeJS.Timeout | undefined;
  const onSignal = (signal: NodeJS.Signals): void => {
    removal ??= setTimeout(removeListeners, DUPLICATE_SIGNAL_MS).unref();
    controller.abort(new Error(`${signal} came.`));
  };
  for (const signal of signals) process.on(signal, onSignal);
  return {
    signal: controller.signal,
    abort: (reason) => controller.abort(reason),
    [Symbol.dispose]() {
      // The command may be over before the same signal comes again.
      if (removal === undefined) removeListeners();
    },
  };
}
