/**
 * Returns a function that calls `work` in the async context that is active now, whoever calls it. It needs no
 * AsyncLocalStorage of its own, because every runtime that has such a context restores it after an `await`.
 */
export function bindContext<T>(work: () => T | Promise<T>): () => Promise<T> {
  const callers: ((result: Promise<T>) => void)[] = [];
  let wake: () => void;
  void (async (): Promise<never> => {
    for (;;) {
      await new Promise<void>((resolve) => (wake = resolve));
      for (const resolve of callers.splice(0)) resolve((async () => await work())());
    }
  })();
  return () =>
    new Promise((resolve) => {
      callers.push(resolve);
      wake();
    });
}
