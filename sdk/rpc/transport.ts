import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { Code, ConnectError, type Transport } from "@connectrpc/connect";
import { isWellFormed } from "../cloudevents/read-message.ts";
import { MAX_TIMER_MS } from "../timers.ts";
import { bindContext } from "./bind-context.ts";
import { readDuring, startCall } from "./call.ts";
import { createFetchTransport } from "./fetch-transport.ts";
import { checkOptions, type ClientOptions, type WeirClientOptions } from "./options.ts";
import { normalizeRequest } from "./request.ts";
import { markUnsent } from "./unsent.ts";

export { type ClientOptions, type WeirClientOptions };

/**
 * The transport that node.ts has chosen instead of `fetch`, by a client's options. The parts of a client that are loaded later
 * share those options, and so find it here.
 */
export const defaultTransports: WeakMap<ClientOptions, typeof createFetchTransport> = new WeakMap();

/**
 * Creates a transport that adds the token and the timeout to every call. Unless the options have a transport, the calls go
 * through the one from `createDefault`. The token is that of `identity`. Throws a TypeError for an invalid option.
 */
export function createTransport(
  options: ClientOptions,
  createDefault: typeof createFetchTransport = defaultTransports.get(options) ?? createFetchTransport,
  identity: { readonly token?: ClientOptions["token"] } = options,
): Transport {
  checkOptions(options);
  const { baseUrl, fetch } = options;
  const { token } = identity;
  const defaultTimeoutMs = normalizeTimeout(options.timeoutMs ?? 10_000);
  const transport = options.transport ?? createDefault(baseUrl!, fetch);
  return {
    async unary(method, signal, callTimeoutMs = defaultTimeoutMs, callHeader, input, values) {
      const timeoutMs = normalizeTimeout(callTimeoutMs);
      let message = create(method.input, normalizeRequest(method.input, input));
      const call = startCall(signal, timeoutMs);
      try {
        const header = await prepareRequest(token, call.signal, callHeader, message);
        // A publisher passes its events already encoded, as unknown fields, which a transport in JSON would drop.
        if (options.transport && message.$unknown)
          message = fromBinary(method.input, toBinary(method.input, message));
        return await transport.unary(method, call.signal, timeoutMs, header, message as typeof input, values);
      } catch (error) {
        throw call.fail(error);
      } finally {
        call.end();
      }
    },
    async stream(method, signal, callTimeoutMs = defaultTimeoutMs, callHeader, input, values) {
      const timeoutMs = normalizeTimeout(callTimeoutMs);
      let requests = input;
      // `streamEvents` checks its own requests, so that it can first yield the results of the earlier ones.
      if (method.methodKind === "server_streaming")
        for await (const only of input) requests = streamOf(normalizeRequest(method.input, only));
      const call = startCall(signal, timeoutMs);
      try {
        const header = await prepareRequest(token, call.signal, callHeader);
        const response = await transport.stream(method, call.signal, timeoutMs, header, requests, values);
        return { ...response, message: readDuring(call, response.message) };
      } catch (error) {
        throw call.fail(error);
      }
    },
  };
}

/**
 * Creates the transport of a publisher, a consumer or a tail. It calls a token function in the async context that is active
 * now, so that its identity does not depend on whose code happens to trigger a call.
 */
export function createBoundTransport(options: ClientOptions): Transport {
  const { token } = options;
  return createTransport(options, undefined, {
    token: typeof token === "function" ? bindContext(token) : token,
  });
}

async function* streamOf<T>(request: T): AsyncIterable<T> {
  yield request;
}

/** Returns whole milliseconds that are valid for both a timer and the timeout header, or 0 for no timeout. */
function normalizeTimeout(timeoutMs: number): number {
  if (Number.isNaN(timeoutMs)) throw new TypeError("timeoutMs must be a number of milliseconds, not NaN");
  return timeoutMs === Infinity || timeoutMs < 0 ? 0 : Math.min(Math.ceil(timeoutMs), MAX_TIMER_MS);
}

/** Throws a ConnectError if encoding would alter a string in the message. */
export function checkWellFormed(message: unknown): void {
  if (isWellFormed(message)) return;
  throw new ConnectError(
    "The request contains a lone surrogate, which cannot be encoded as UTF-8.",
    Code.InvalidArgument,
  );
}

/** Validates the message, and returns the headers with the token. If either fails, the error is marked as unsent. */
async function prepareRequest(
  token: ClientOptions["token"],
  signal: AbortSignal,
  callHeader: HeadersInit | undefined,
  message?: unknown,
): Promise<Headers> {
  try {
    checkWellFormed(message);
    return toHeaders(callHeader, typeof token === "function" ? await getToken(token, signal) : token);
  } catch (error) {
    throw markUnsent(error);
  }
}

function toHeaders(callHeader: HeadersInit | undefined, token: string | undefined): Headers {
  try {
    const header = new Headers(callHeader);
    if (token !== undefined) header.set("authorization", `Bearer ${token}`);
    return header;
  } catch {
    // The runtime's own error quotes the value. With this code, nothing retries the call.
    throw new ConnectError(
      "The token or a header has an invalid character, such as a line break or a byte order mark.",
      Code.Unauthenticated,
    );
  }
}

/** Gives up when the signal aborts, so that a stuck token function cannot hang the call. */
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
