/** What is to be done when signals are raised: of each signal one listener, however much that is. */
export interface AbortListeners {
  add(signal: AbortSignal, callback: () => void): void;
  remove(signal: AbortSignal, callback: () => void): void;
}

/** Nothing to be done yet. Node.js warns of an eleventh listener of one signal, and every one more costs. */
export function createAbortListeners(): AbortListeners {
  const bySignal = new Map<AbortSignal, { readonly all: Set<() => void>; readonly listener: () => void }>();
  return {
    add(signal, callback) {
      let shared = bySignal.get(signal);
      if (shared === undefined) {
        const callbacks = new Set<() => void>();
        shared = { all: callbacks, listener: () => callbacks.forEach((run) => run()) };
        bySignal.set(signal, shared);
        signal.addEventListener("abort", shared.listener);
      }
      shared.all.add(callback);
    },
    remove(signal, callback) {
      const shared = bySignal.get(signal);
      if (shared?.all.delete(callback) !== true || shared.all.size > 0) return;
      signal.removeEventListener("abort", shared.listener);
      bySignal.delete(signal);
    },
  };
}
