/** Runs callbacks when signals abort, using one listener per signal however many callbacks share it. */
export interface AbortListeners {
  add(signal: AbortSignal, callback: () => void): void;
  remove(signal: AbortSignal, callback: () => void): void;
}

/**
 * Creates an empty registry. Node.js warns about more than ten listeners on a signal, and each one makes adding more
 * slower.
 */
export function createAbortListeners(): AbortListeners {
  const bySignal = new Map<
    AbortSignal,
    { readonly callbacks: Set<() => void>; readonly listener: () => void }
  >();
  return {
    add(signal, callback) {
      let shared = bySignal.get(signal);
      if (shared === undefined) {
        const callbacks = new Set<() => void>();
        shared = { callbacks, listener: () => callbacks.forEach((run) => run()) };
        bySignal.set(signal, shared);
        signal.addEventListener("abort", shared.listener);
      }
      shared.callbacks.add(callback);
    },
    remove(signal, callback) {
      const shared = bySignal.get(signal);
      if (shared?.callbacks.delete(callback) !== true || shared.callbacks.size > 0) return;
      signal.removeEventListener("abort", shared.listener);
      bySignal.delete(signal);
    },
  };
}
