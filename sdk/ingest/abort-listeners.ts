const callbacksBySignal = new WeakMap<AbortSignal, { callbacks: Set<() => void>; listener: () => void }>();

/**
 * Runs a callback when the signal aborts, and returns a function that unsubscribes it. A signal's callbacks share one listener,
 * because Node.js warns about more than ten, and each listener makes adding another slower.
 */
export function onAbort(signal: AbortSignal, callback: () => void): () => void {
  if (!callbacksBySignal.has(signal)) {
    const all = new Set<() => void>();
    callbacksBySignal.set(signal, { callbacks: all, listener: () => all.forEach((run) => run()) });
  }
  const { callbacks, listener } = callbacksBySignal.get(signal)!;
  if (callbacks.size === 0) signal.addEventListener("abort", listener);
  callbacks.add(callback);
  return () => {
    callbacks.delete(callback);
    if (callbacks.size === 0) signal.removeEventListener("abort", listener);
  };
}
