import { Agent, type Dispatcher, ProxyAgent } from "undici";

import { type AddressPolicy } from "./address-policy.ts";
import { createGuardedConnector, type Resolver } from "./connector.ts";

export interface HttpRequest {
  readonly method: "POST" | "OPTIONS";
  readonly url: string;
  /** Names and values, alternating. */
  readonly headers: string[];
  readonly body?: Uint8Array;
  /** The limit for the whole exchange, from the DNS lookup to the end of the response. */
  readonly timeoutMs: number;
}

/** What came back. It has a status, or else an error. */
export interface HttpResult {
  readonly status?: number;
  readonly headers?: Readonly<Record<string, string | string[] | undefined>>;
  /** The start of the response body. */
  readonly preview?: string;
  readonly error?: string;
}

/** An HTTP client that reaches only allowed addresses, follows no redirect and never retries. */
export interface HttpClient extends AsyncDisposable {
  /** Starts a request. */
  request(request: HttpRequest): Exchange;
}

export interface Exchange {
  /** Never rejects. */
  readonly result: Promise<HttpResult>;
  /** Ends the exchange now, with this error unless a status has arrived. */
  readonly abort: (error: string) => void;
}

export interface HttpClientOptions {
  readonly policy: AddressPolicy;
  /** An egress proxy. It resolves host names itself, so it must enforce the address policy for them. */
  readonly proxyUrl?: string | undefined;
  readonly resolver?: Resolver | undefined;
}

const MAX_PREVIEW_BYTES = 4_096;
const MAX_CHECKED_URLS = 10_000;

export function createHttpClient({ policy, proxyUrl, resolver }: HttpClientOptions): HttpClient {
  // Our own timer covers the whole exchange.
  const options = { headersTimeout: 0, bodyTimeout: 0, allowH2: false };
  const agent =
    proxyUrl === undefined
      ? new Agent({ ...options, connect: createGuardedConnector(policy, resolver) })
      : new ProxyAgent({ ...options, uri: proxyUrl, proxyTunnel: true });
  const targets = new Map<string, URL | string>();

  /** The parsed URL, or why it is not allowed. The policy may have changed since the URL was stored. */
  function check(url: string): URL | string {
    if (targets.size >= MAX_CHECKED_URLS) targets.clear();
    const target = targets.get(url) ?? policy.checkUrl(url) ?? new URL(url);
    targets.set(url, target);
    return target;
  }

  return {
    request(request) {
      const target = check(request.url);
      if (typeof target !== "string") return exchange(agent, target, request);
      return { result: Promise.resolve({ error: target }), abort: () => {} };
    },
    [Symbol.asyncDispose]: () => agent.destroy(),
  };
}

function exchange(agent: Dispatcher, url: URL, { method, headers, body, timeoutMs }: HttpRequest): Exchange {
  const { promise: result, resolve } = Promise.withResolvers<HttpResult>();
  const chunks: Buffer[] = [];
  let size = 0;
  let response: Pick<HttpResult, "status" | "headers"> | undefined;
  let controller: Dispatcher.DispatchController | undefined;
  let isOver = false;

  // Once a status has arrived it decides the outcome, however the body ends.
  function end(error = ""): void {
    isOver = true;
    clearTimeout(timer);
    if (response === undefined) resolve({ error });
    else
      resolve({ ...response, preview: Buffer.concat(chunks, Math.min(size, MAX_PREVIEW_BYTES)).toString() });
  }
  function abort(error: string): void {
    if (isOver) return;
    end(error);
    controller?.abort(new Error(error));
  }
  const timer = setTimeout(() => abort(`No response within ${timeoutMs} ms.`), timeoutMs);

  agent.dispatch(
    { origin: url.origin, path: url.pathname + url.search, method, headers, body: body ?? null },
    {
      onRequestStart(started) {
        controller = started;
        if (isOver) started.abort(new Error("The request was aborted while connecting."));
      },
      onResponseStart(_, status, responseHeaders) {
        if (status >= 200) response = { status, headers: responseHeaders };
      },
      onResponseData(_, chunk) {
        chunks.push(chunk);
        size += chunk.length;
        if (size > MAX_PREVIEW_BYTES) abort("The response is too long.");
      },
      onResponseEnd: () => end(),
      onResponseError: (_, error) => end(describe(error)),
    },
  );
  return { result, abort };
}

/** A failure to connect to several addresses has no message of its own. */
function describe(error: Error): string {
  return error instanceof AggregateError ? (error.errors as Error[]).map(describe).join("; ") : error.message;
}
