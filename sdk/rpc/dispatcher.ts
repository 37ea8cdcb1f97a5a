import { explainTlsError } from "./tls-error.ts";

// Node.js's `fetch` is a layer of web streams on top of undici's global dispatcher, and that layer takes most of the CPU time
// of a small call. Proxies, private CAs, MockAgent and OpenTelemetry all work on the dispatcher, so they also apply here.
// Node.js does not export the dispatcher. Its interface is described at https://undici.nodejs.org.

/** A complete HTTP response. Its body is still compressed if the headers say so. */
export interface BufferedResponse {
  readonly status: number;
  readonly headers: Headers;
  readonly body: Uint8Array<ArrayBuffer>;
}

/** The part of an undici dispatcher that the SDK uses. */
export interface Dispatcher {
  readonly isMockActive?: boolean;
  dispatch(request: { readonly origin: string; readonly [key: string]: unknown }, handler: object): unknown;
}

/** A response's headers, as undici reports them. */
type RawHeaders = Readonly<Record<string, string | string[]>>;

declare const Buffer: { concat(chunks: Uint8Array[]): Uint8Array<ArrayBuffer> };

const globals = globalThis as { process?: { versions?: { undici?: string } }; [key: symbol]: unknown };

/** The dispatcher's interface changes between major versions of undici. This file knows the one in Node.js 26. */
const IS_KNOWN_UNDICI = parseInt(globals.process?.versions?.undici ?? "") === 8;
const GLOBAL_DISPATCHER = Symbol.for("undici.globalDispatcher.2");

/**
 * Returns the dispatcher that the global `fetch` would use now, without HTTP/2. Returns undefined if a program has replaced
 * `fetch`, and on every runtime that this code does not know.
 */
export function findDispatcher(): Dispatcher | undefined {
  return isNodeFetch(globalThis.fetch) ? globalDispatcher() : undefined;
}

/** Whether this is Node.js's own `fetch`. */
export function isNodeFetch(fetch: unknown): boolean {
  // A sandbox such as Jest's has its own `Function`, and its globals are not the ones that `fetch` reads.
  if (!IS_KNOWN_UNDICI || !(fetch instanceof Function)) return false;
  // `fetch` may have been replaced before the SDK was loaded, so only its source identifies it. Some wrappers override `toString`.
  return Function.prototype.toString.call(fetch).includes("internal/deps/undici");
}

/** Returns options with which Node.js's `fetch` uses the global dispatcher without HTTP/2. */
export function withoutHttp2(init: RequestInit): RequestInit {
  const dispatcher = globalDispatcher();
  // Inherited, so that it does not replace the dispatcher of a wrapper that writes `{ dispatcher, ...init }`.
  return dispatcher ? Object.assign(Object.create({ dispatcher }) as RequestInit, init) : init;
}

/**
 * Returns the global dispatcher, restricted to HTTP/1.1, where a timeout closes the connection. With HTTP/2, which undici 8
 * prefers, every retry reuses a silent connection, and calls can wait for an open stream after a proxy's GOAWAY.
 */
function globalDispatcher(): Dispatcher | undefined {
  const inner = IS_KNOWN_UNDICI ? (globals[GLOBAL_DISPATCHER] as Dispatcher | undefined) : undefined;
  if (inner === undefined || inner.isMockActive) return inner;
  return {
    dispatch: (request, handler) =>
      inner.dispatch(request.origin.startsWith("https:") ? { ...request, allowH2: false } : request, handler),
  };
}

/** Sends a POST request and reads its whole response. It follows no redirect. It rejects as soon as the signal aborts. */
export function post(
  dispatcher: Dispatcher,
  url: URL,
  request: { readonly headers: Record<string, string>; readonly body: Uint8Array },
  signal: AbortSignal | undefined,
): Promise<BufferedResponse> {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    let head: Omit<BufferedResponse, "body">;
    const chunks: Uint8Array[] = [];
    let abortRequest: ((reason: unknown) => void) | undefined;
    const onAbort = (): void => {
      reject(signal!.reason as Error);
      abortRequest?.(signal!.reason);
    };
    signal?.addEventListener("abort", onAbort);
    const handler = {
      onRequestStart(controller: Pick<AbortController, "abort">) {
        // A request can be aborted only once it has a connection.
        if (signal?.aborted) controller.abort(signal.reason);
        else abortRequest = (reason) => controller.abort(reason);
      },
      onResponseStart(_: unknown, status: number, headers: RawHeaders) {
        head = { status, headers: toHeaders(headers) };
      },
      onResponseData: (_: unknown, chunk: Uint8Array) => chunks.push(chunk),
      onResponseEnd() {
        signal?.removeEventListener("abort", onAbort);
        // Messages keep slices of the body, which must be neither Buffers nor parts of Node.js's shared pool.
        resolve({ ...head, body: new Uint8Array(Buffer.concat(chunks)) });
      },
      onResponseError(_: unknown, cause: unknown) {
        signal?.removeEventListener("abort", onAbort);
        // The error of `fetch`, so that callers see no difference.
        reject(new TypeError("fetch failed", { cause: withAdvice(cause) }));
      },
    };
    const path = url.pathname + url.search;
    dispatcher.dispatch(
      { origin: url.origin, path, method: "POST", maxRedirections: 0, ...request },
      handler,
    );
  });
}

function withAdvice(cause: unknown): unknown {
  const { message = "", code } = Object(cause) as { message?: string; code?: unknown };
  const explained = explainTlsError(message);
  return explained === message ? cause : Object.assign(new Error(explained, { cause }), { code });
}

function toHeaders(raw: RawHeaders): Headers {
  return new Headers(Object.entries(raw).map(([name, value]) => [name, [value].flat().join(", ")]));
}
