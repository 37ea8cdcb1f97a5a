import { Code, ConnectError, type Interceptor, type Transport } from "@connectrpc/connect";
import { createConnectTransport } from "@connectrpc/connect-web";
import { isWellFormed } from "../cloudevents/cloud-event.ts";
import { MAX_TIMER_MS } from "../timers.ts";
import { intercept } from "./custom-transport.ts";
import { fetchOrThrow } from "./http-error.ts";
import { checkOptions, type ClientOptions, type WeirClientOptions } from "./options.ts";
import { markUnsent } from "./unsent.ts";

export { type ClientOptions, type WeirClientOptions };

/**
 * Creates a transport that adds the token and the timeout to every call. Unless the options have a transport, it speaks
 * the Connect protocol in binary protobuf over fetch. Throws a TypeError for an invalid option.
 */
export function createTransport(options: ClientOptions): Transport {
  checkOptions(options);
  const { baseUrl, token, timeoutMs, fetch } = options;
  const defaultTimeoutMs = normalizeTimeout(timeoutMs ?? 10_000);
  const transport = options.transport
    ? intercept(options.transport, [prepareRequest(token)])
    : createConnectTransport({
        baseUrl: baseUrl!,
        useBinaryFormat: true,
        fetch: (url, init) => fetchOrThrow(url as string, init!, fetch),
        interceptors: [prepareRequest(token), handleStreams],
      });
  return {
    unary: (method, signal, callTimeoutMs = defaultTimeoutMs, ...rest) =>
      transport.unary(method, signal, normalizeTimeout(callTimeoutMs), ...rest),
    stream: (method, signal, callTimeoutMs = defaultTimeoutMs, ...rest) =>
      transport.stream(method, signal, normalizeTimeout(callTimeoutMs), ...rest),
  };
}

/** Returns whole milliseconds that are valid for both a timer and the timeout header, or 0 for no timeout. */
export function normalizeTimeout(timeoutMs: number): number {
  if (Number.isNaN(timeoutMs)) throw new TypeError("timeoutMs must be a number of milliseconds, not NaN");
  return timeoutMs === Infinity ? 0 : Math.min(Math.ceil(timeoutMs), MAX_TIMER_MS);
}

/** Throws a ConnectError if encoding would alter a string in the message. */
export function checkWellFormed(message: unknown): void {
  if (isWellFormed(message)) return;
  throw new ConnectError(
    "The request contains a lone surrogate, which cannot be encoded as UTF-8.",
    Code.InvalidArgument,
  );
}

/** Validates the request and adds the token. If either fails, the error is marked as unsent. */
export function prepareRequest(token: ClientOptions["token"]): Interceptor {
  return (next) => async (request) => {
    try {
      if (!request.stream) checkWellFormed(request.message);
      const value = typeof token === "function" ? await getToken(token, request.signal) : token;
      if (value !== undefined) request.header.set("authorization", `Bearer ${value}`);
    } catch (error) {
      throw markUnsent(error);
    }
    return next(request);
  };
}

/** Connect's deadline aborts the signal but does not interrupt an interceptor, so a stuck token function would hang the call. */
async function getToken(token: () => string | Promise<string>, signal: AbortSignal): Promise<string> {
  signal.throwIfAborted();
  let abort = (): void => {};
  const aborted = new Promise<never>((_, reject) => {
    abort = () => reject(signal.reason as Error);
    signal.addEventListener("abort", abort);
  });
  try {
    return await Promise.race([token(), aborted]);
  } finally {
    // If `token` throws synchronously, `aborted` has no handler and must never reject.
    signal.removeEventListener("abort", abort);
  }
}

/** Gives two stream failures the codes that tell callers whether to retry. */
const handleStreams: Interceptor = (next) => async (request) => {
  const { name, methodKind } = request.method;
  if (request.stream && methodKind !== "server_streaming") {
    throw new ConnectError(
      `${name} needs Node.js, and cannot use the option fetch. Use weir.publisher() instead.`,
      Code.Unimplemented,
    );
  }
  const response = await next(request);
  return response.stream ? { ...response, message: detectTruncation(response.message) } : response;
};

/** connect-web reports a body that ends in mid-message as INVALID_ARGUMENT, which would stop a tail from reconnecting. */
async function* detectTruncation<T>(messages: AsyncIterable<T>): AsyncGenerator<T> {
  try {
    yield* messages;
  } catch (error) {
    if (!(error instanceof ConnectError) || error.isWireError || error.code !== Code.InvalidArgument)
      throw error;
    throw new ConnectError("The stream ended unexpectedly.", Code.Unknown, undefined, undefined, error);
  }
}
