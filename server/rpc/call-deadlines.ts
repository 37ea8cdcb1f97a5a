import { createInFlight } from "#runtime/in-flight.ts";

import { causeOf, deadlineExceeded, abortErrorOf, GRACE_MS } from "../http/deadlines.ts";
import { type ServerResponse } from "../http/exchange.ts";

/**
 * Runs the work of one request with a signal that is aborted at the deadline, when the client disconnects, or when the
 * shutdown drain ends. Settles like the work, but rejects soon after the abort even if the work ignores the signal.
 *
 * @param timeoutMs the time until the deadline.
 */
export type WithDeadline = <T>(
  timeoutMs: number,
  response: ServerResponse,
  work: (signal: AbortSignal) => Promise<T>,
) => Promise<T>;

/**
 * Creates the deadline runner of a server. `shutdown` is aborted when in-flight requests must end. All requests share
 * one listener on it, because adding or removing an AbortSignal listener takes linear time.
 */
export function createCallDeadlines(shutdown: AbortSignal): WithDeadline {
  const open = createInFlight<(reason: unknown) => void>();
  shutdown.addEventListener("abort", () => {
    for (const end of open.list()) end(shutdown.reason);
  });
  return (timeoutMs, response, work) =>
    new Promise((resolve, reject) => {
      const controller = new AbortController();
      const { signal } = controller;
      let grace: NodeJS.Timeout | undefined;
      const end = (reason?: unknown): void => {
        if (signal.aborted) return;
        controller.abort(reason);
        // The grace period lets the work report what it knows, such as that an event was sent but not acknowledged.
        grace = setTimeout(() => {
          cleanUp();
          reject(abortErrorOf(signal));
        }, GRACE_MS);
      };
      const onClose = (): void => end();
      const deadline = setTimeout(() => end(deadlineExceeded()), timeoutMs);
      response.once("close", onClose);
      const remove = open.add(end);
      const cleanUp = (): void => {
        clearTimeout(deadline);
        clearTimeout(grace);
        response.off("close", onClose);
        remove();
      };
      if (shutdown.aborted) end(shutdown.reason);
      work(signal).then(
        (value) => {
          cleanUp();
          resolve(value);
        },
        (error: unknown) => {
          cleanUp();
          reject(causeOf(error, signal) as Error);
        },
      );
    });
}
