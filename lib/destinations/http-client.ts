import { type Agent, type ClientRequest, type IncomingHttpHeaders, type IncomingMessage } from "node:http";
import { type SecureContext } from "node:tls";

import { withQuery } from "#core/sources/kept.ts";
import { createInFlight } from "#runtime/in-flight.ts";

import { hostOf } from "./address-policy.ts";
import {
  type ConnectionSignal,
  type ConnectionTracker,
  createConnectionTracker,
} from "./connection-tracker.ts";
import { type ConnectOptions, type ConnectorOptions, createConnector, moduleFor } from "./connector.ts";
import { describeLocalFault } from "./local-faults.ts";
import { describeNetworkError, isClosedByPeer } from "./network-errors.ts";

export interface HttpRequest {
  readonly method: "POST" | "OPTIONS";
  readonly url: string;
  /** Parameters to add to the URL, unless it has them. They do not count towards its length. */
  readonly query?: string | undefined;
  /** Names and values, alternating. */
  readonly headers: readonly string[];
  readonly body?: Uint8Array | undefined;
  /** The limit for the whole exchange, from the DNS lookup to the end of the response. */
  readonly timeoutMs: number;
  /** The authorities to trust and the certificate to present. Only requests with the same object share connections. */
  readonly secureContext?: SecureContext | undefined;
  /** How much of the response body to read. Default 4 KiB. */
  readonly previewBytes?: number;
}

/** What came back. It has a status, or else an error. */
export interface HttpResult {
  readonly status?: number;
  readonly headers?: Readonly<IncomingHttpHeaders>;
  /** The start of the response body. */
  readonly preview?: string;
  /** Set if the body goes on after the preview, or broke off. */
  readonly isCut?: true;
  /** Set once redaction has cut the Location header. */
  readonly isLocationCut?: true;
  readonly error?: string;
  /** Describes the shortage on this machine, such as of file descriptors, if that caused the error. */
  readonly localFault?: string | undefined;
  readonly connection?: ConnectionSignal;
}

/**
 * An HTTP client that reaches only allowed addresses and follows no redirect. It repeats a request in one case, on a new
 * connection: if a reused connection closes before any response, as when the server had just given up on it.
 */
export interface HttpClient extends AsyncDisposable {
  /** Starts a request. */
  request(request: HttpRequest): Exchange;
}

/** A request in flight. */
export interface Exchange<T = HttpResult> {
  /** Never rejects. */
  readonly result: Promise<T>;
  /** Ends the exchange now, with this error unless a status has arrived. */
  readonly abort: (error: string) => void;
}

export type HttpClientOptions = ConnectorOptions;

export const USER_AGENT = "Weir";

const PREVIEW_BYTES = 4_096;
/** 64 KiB of headers, and room for the status line. */
const MAX_HEAD_BYTES = 65 * 1_024;
/** An endpoint could otherwise keep the process parsing 1xx responses, or framing, until the timeout. */
const MAX_INTERIM_RESPONSES = 100;
const MAX_FRAMING_BYTES = 2 * MAX_HEAD_BYTES;
const MAX_CHECKED_URLS = 10_000;

// This is built on node:http because undici fails on a "100 Continue" that it did not ask for.
export function createHttpClient(options: HttpClientOptions): HttpClient {
  const createAgent = createConnector(options);
  const [plain, secure] = ["http:", "https:"].map((protocol) => createAgent(protocol, { keepAlive: true }));
  // Such an agent needs no disposal: its connections close once they are idle.
  const ownAgents = new WeakMap<SecureContext, Agent>();
  const targets = new Map<string, URL | string>();
  const running = createInFlight<Exchange>();
  const connections = createConnectionTracker();

  /** The parsed URL, or why it is not allowed. The policy may have changed since the URL was stored. */
  function check(url: string): URL | string {
    if (targets.size >= MAX_CHECKED_URLS) targets.clear();
    return targets.getOrInsertComputed(url, () => options.policy.checkUrl(url) ?? new URL(url));
  }

  function pooledAgent(protocol: string, secureContext: SecureContext | undefined): Agent {
    if (protocol === "http:") return plain!;
    if (secureContext === undefined) return secure!;
    return ownAgents.getOrInsertComputed(secureContext, () =>
      createAgent(protocol, { keepAlive: true, secureContext }),
    );
  }

  return {
    request(request) {
      const checked = check(request.url);
      if (typeof checked === "string")
        return { result: Promise.resolve({ error: checked }), abort: () => {} };
      const url = request.query ? new URL(withQuery(checked.href, request.query)) : checked;
      const { secureContext } = request;
      const started = exchange(url, request, connections, pooledAgent(url.protocol, secureContext), () =>
        createAgent(url.protocol, { keepAlive: false, secureContext }),
      );
      void started.result.then(running.add(started));
      return started;
    },
    [Symbol.asyncDispose]() {
      for (const { abort } of running.list()) abort("Weir is shutting down.");
      for (const agent of [plain!, secure!]) agent.destroy();
      return Promise.resolve();
    },
  };
}

/** What an exchange ends with when its time is up. */
export function timeoutError(timeoutMs: number): string {
  return `No response within ${timeoutMs} ms.`;
}

function exchange(
  url: URL,
  request: HttpRequest,
  connections: ConnectionTracker,
  pooled: Agent,
  unpooled: () => Agent,
): Exchange {
  const { timeoutMs, previewBytes = PREVIEW_BYTES } = request;
  const { promise: result, resolve } = Promise.withResolvers<HttpResult>();
  const startedAt = performance.now();
  const chunks: Buffer[] = [];
  let size = 0;
  let outgoing: ClientRequest | undefined;
  let response: IncomingMessage | undefined;
  let isOver = false;

  // Once a status has arrived it decides the outcome, however the body ends.
  function end(error = "", localFault?: string): void {
    if (isOver) return;
    isOver = true;
    clearTimeout(timer);
    if (!response?.complete || !outgoing!.writableFinished) outgoing?.destroy();
    if (response === undefined) return resolve(localFault ? { error: localFault, localFault } : { error });
    const preview = size === 0 ? "" : Buffer.concat(chunks, Math.min(size, previewBytes)).toString();
    const connection = connections.signalOf(url.origin, outgoing!, startedAt);
    const isCut = size > previewBytes || !response.complete;
    const { statusCode, headers } = response;
    resolve({ status: statusCode!, headers, preview, connection, ...(isCut && { isCut }) });
  }

  function read(incoming: IncomingMessage): void {
    response = incoming;
    incoming.on("close", end).on("data", (chunk: Buffer) => {
      chunks.push(chunk);
      size += chunk.length;
      if (size > previewBytes) end();
    });
  }

  function send(agent: Agent): void {
    const current = moduleFor(url.protocol).request(optionsOf(url, request, agent), read);
    outgoing = current;
    if (!current.reusedSocket) connections.track(url.origin, current);
    let readBefore = 0;
    current.on("socket", (socket) => (readBefore = socket.bytesRead));
    limitResponse(current, MAX_FRAMING_BYTES + previewBytes, end);
    current.on("upgrade", (_, socket) => {
      socket.destroy();
      end("The endpoint switched protocols instead of responding.");
    });
    current.on("error", (error) => {
      const isStale =
        current.reusedSocket && isClosedByPeer(error) && current.socket?.bytesRead === readBefore;
      if (isStale && !isOver) send(unpooled());
      else end(describeNetworkError(error), describeLocalFault(error));
    });
    current.end(request.body);
  }

  const timer = setTimeout(() => end(timeoutError(timeoutMs)), timeoutMs);
  try {
    send(pooled);
  } catch (error) {
    end(`The request cannot be sent: ${(error as Error).message}`);
  }
  return { result, abort: end };
}

function limitResponse(request: ClientRequest, maxBytes: number, end: (error: string) => void): void {
  let [interim, bytes] = [0, 0];
  request.on("information", () => {
    interim += 1;
    if (interim > MAX_INTERIM_RESPONSES)
      end(`The endpoint sent over ${MAX_INTERIM_RESPONSES} interim (1xx) responses.`);
  });
  function count({ length }: Buffer): void {
    bytes += length;
    if (bytes > maxBytes) end("The endpoint sent too much data without a response.");
  }
  request.on("socket", (socket) => {
    socket.on("data", count);
    request.once("close", () => socket.off("data", count));
  });
}

function optionsOf(
  url: URL,
  { method, headers, body, timeoutMs }: HttpRequest,
  agent: Agent,
): ConnectOptions {
  const options = {
    agent,
    method,
    host: hostOf(url),
    port: url.port,
    path: url.pathname + url.search,
    headers: ["host", url.host, "content-length", String(body?.byteLength ?? 0), ...headers],
    maxHeaderSize: MAX_HEAD_BYTES,
    timeoutMs,
    // By default, a host's first address is given up after a fraction of a second, however long the timeout is.
    autoSelectFamilyAttemptTimeout: Math.max(250, Math.ceil(timeoutMs / 8)),
  };
  return options;
}
