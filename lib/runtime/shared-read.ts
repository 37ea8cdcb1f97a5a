/**
 * Returns a function that runs `read` for any number of callers, but only once at a time. Every caller gets the result of a
 * run that began after its call, so the callers that arrive during one run share the next.
 */
export function shareRead<Result>(read: () => Promise<Result>): () => Promise<Result> {
  let running: Promise<unknown> = Promise.resolve();
  let next: Promise<Result> | undefined;

  async function runNext(): Promise<Result> {
    await running;
    next = undefined;
    const result = read();
    running = result.catch(() => undefined);
    return result;
  }

  return () => (next ??= runNext());
}
