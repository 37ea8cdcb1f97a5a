/** Tracks items to cancel when their abort signal fires. */
export interface CancellationRegistry<T> {
  add(signal: AbortSignal, item: T): void;
  /** Stops tracking an item. Does nothing if the item was never added. */
  remove(signal: AbortSignal, item: T): void;
}

/** Uses one listener per signal, because `addEventListener` scans all existing listeners and would be quadratic. */
export function createCancellationRegistry<T>(cancel: (item: T) => void): CancellationRegistry<T> {
  // A Map would keep every signal until a full garbage collection (see lib/runtime/in-flight.ts).
  const groups = new WeakMap<AbortSignal, { readonly items: Set<T>; readonly onAbort: () => void }>();
  return {
    add(signal, item) {
      let group = groups.get(signal);
      if (group === undefined) {
        const items = new Set<T>();
        group = { items, onAbort: () => items.forEach(cancel) };
        groups.set(signal, group);
        signal.addEventListener("abort", group.onAbort);
      }
      group.items.add(item);
    },
    remove(signal, item) {
      const group = groups.get(signal);
      if (!group?.items.delete(item) || group.items.size > 0) return;
      groups.delete(signal);
      signal.removeEventListener("abort", group.onAbort);
    },
  };
}
