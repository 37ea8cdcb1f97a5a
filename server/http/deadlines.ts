import { Code, ConnectError } from "@connectrpc/connect";

import { HOUR_MS } from "#core/time-units.ts";
import { reasonOf, toConnectError } from "../rpc/errors.ts";

/** How long calls may last, in milliseconds. */
export interface DeadlineLimits {
  /** The deadline of a unary call that sets none. */
  readonly defaultMs: number;
  /** The longest deadline of a unary call. Longer ones are clamped to it. */
  readonly maxMs: number;
  /** The default and the longest deadline of a stream. */
  readonly maxStreamMs: number;
}

/** The longest delay that setTimeout supports. */
export const MAX_TIMER_MS: number = 2 ** 31 - 1;

/**
 * Gives every call a deadline within the limits by rewriting its `connect-timeout-ms` or `grpc-timeout` header. An
 * invalid value is left for connect-node to reject.
 */
export function clampDeadline(headers: Headers, stream: boolean, limits: DeadlineLimits): void {
  const limit = Math.min(stream ? limits.maxStreamMs : limits.maxMs, MAX_TIMER_MS);
  const fallback = Math.min(stream ? limits.maxStreamMs : limits.defaultMs, limit);
  const grpc = headers.get("content-type")?.startsWith("application/grpc") === true;
  const name = grpc ? "grpc-timeout" : "connect-timeout-ms";
  const text = headers.get(name);
  const requested = text === null ? fallback : grpc ? grpcTimeout(text) : connectTimeout(text);
  if (requested === undefined || (text !== null && requested <= limit)) return;
  const granted = Math.min(requested, limit);
  headers.set(name, grpc ? grpcTimeoutText(granted) : String(granted));
}

function connectTimeout(text: string): number | undefined {
  return /^\d{1,10}$/.test(text) ? Number(text) : undefined;
}

const GRPC_UNITS: Readonly<Record<string, number>> = {
  H: HOUR_MS,
  M: 60_000,
  S: 1_000,
  m: 1,
  u: 1e-3,
  n: 1e-6,
};

function grpcTimeout(text: string): number | undefined {
  const [, digits, unit] = /^(\d{1,8})([HMSmun])$/.exec(text) ?? [];
  const scale = GRPC_UNITS[unit ?? ""];
  return scale === undefined ? undefined : Number(digits) * scale;
}

/** gRPC allows eight digits. */
function grpcTimeoutText(ms: number): string {
  return ms < 1e8 ? `${String(ms)}m` : `${String(Math.floor(ms / 1000))}S`;
}

/** The error for an aborted signal: the deadline passed, the server is stopping, or the client disconnected. */
export function abortErrorOf(signal: AbortSignal): ConnectError {
  const reason: unknown = signal.reason;
  if (!(reason instanceof ConnectError)) return clientGone();
  if (reason.code === Code.DeadlineExceeded) return deadlineExceeded();
  // Any other error from connect-node describes a broken connection.
  return reasonOf(reason) === undefined ? clientGone() : reason;
}

/** The error of a call whose client disconnected. It only shows up in metrics. */
export function clientGone(cause?: unknown): ConnectError {
  return toConnectError(
    { code: Code.Canceled, reason: "CANCELLED", message: "The client ended the call." },
    cause,
  );
}

/** The error of a call that did not finish in time. */
export function deadlineExceeded(): ConnectError {
  return toConnectError({
    code: Code.DeadlineExceeded,
    reason: "DEADLINE_EXCEEDED",
    message: "The call did not finish before its deadline.",
  });
}

/** How long a handler has after its signal is aborted to report its own, more precise error. In milliseconds. */
export const GRACE_MS = 50;

/**
 * Settles like the promise, but rejects with abortErrorOf(signal) GRACE_MS after the signal is aborted. The grace
 * period lets the work report what it knows, such as that an event was sent but not acknowledged.
 */
export function abortable<T>(promise: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    let timer: NodeJS.Timeout | undefined;
    const onAbort = (): void => {
      timer = setTimeout(() => reject(abortErrorOf(signal)), GRACE_MS);
    };
    const cleanUp = (): void => {
      clearTimeout(timer);
      signal.removeEventListener("abort", onAbort);
    };
    if (signal.aborted) onAbort();
    else signal.addEventListener("abort", onAbort);
    promise.then(resolve, reject).finally(cleanUp);
  });
}

/** The real cause of an error. Once the signal is aborted, an error without a reason is only a symptom of the abort. */
export function causeOf(error: unknown, signal: AbortSignal): unknown {
  const expected = error instanceof ConnectError && reasonOf(error) !== undefined;
  return signal.aborted && !expected ? abortErrorOf(signal) : error;
}

/**
 * Yields the items, but rejects with abortErrorOf(signal) soon after the signal is aborted, even if the source hangs.
 * An item that arrives within the grace period is still yielded.
 */
export async function* abortableItems<T>(
  items: AsyncIterable<T>,
  signal: AbortSignal,
): AsyncGenerator<T, void, void> {
  const source = items[Symbol.asyncIterator]();
  let done = false;
  try {
    while (!signal.aborted) {
      const next = await abortable(source.next(), signal);
      done = next.done === true;
      if (next.done === true) return;
      yield next.value;
    }
    throw abortErrorOf(signal);
  } finally {
    // Not awaited: a source that hangs would block the response.
    if (!done) void Promise.resolve(source.return?.()).catch(() => undefined);
  }
}
