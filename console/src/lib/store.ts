import { useSyncExternalStore } from "react";

/** A value that lives outside React and that components can follow. */
export interface Store<T> {
  readonly get: () => T;
  readonly set: (value: T) => void;
  readonly subscribe: (listener: () => void) => () => void;
}

/** Creates a store in memory. */
export function createStore<T>(initial: T): Store<T> {
  let current = initial;
  const listeners = new Set<() => void>();
  return {
    get: () => current,
    set(value) {
      current = value;
      for (const listener of listeners) listener();
    },
    subscribe(listener) {
      listeners.add(listener);
      return () => void listeners.delete(listener);
    },
  };
}

type StorageArea = "localStorage" | "sessionStorage";

/**
 * Creates a store that is kept in the browser's storage, if the browser allows it. `revive` turns whatever was stored, or
 * nothing, into a valid value.
 */
export function createPersistentStore<T>(
  key: string,
  revive: (stored: unknown) => T,
  area: StorageArea = "localStorage",
): Store<T> {
  const store = createStore(revive(read(area, key)));
  addEventListener("storage", (event) => event.key === key && store.set(revive(read(area, key))));
  return {
    ...store,
    set(value) {
      store.set(value);
      try {
        globalThis[area].setItem(key, JSON.stringify(value));
      } catch {
        // A browser that blocks third-party cookies denies storage to a frame.
      }
    },
  };
}

function read(area: StorageArea, key: string): unknown {
  try {
    return JSON.parse(globalThis[area].getItem(key) ?? "null");
  } catch {
    return null;
  }
}

/** Returns the store's value, and renders again when it changes. */
export function useStore<T>(store: Store<T>): T {
  return useSyncExternalStore(store.subscribe, store.get);
}
