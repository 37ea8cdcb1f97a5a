import * as http from "node:http";
import * as http2 from "node:http2";
import * as net from "node:net";
import * as tls from "node:tls";
import { type Logger } from "#runtime/log.ts";
import { OperatorError } from "#runtime/service.ts";
import { createStallWatch, type StallTimeouts } from "./stalled-responses.ts";
import { type ReadCertificate, renewCertificate } from "./certificate.ts";
import { handleClientErrors, expectationFailed, hostMissing } from "./client-errors.ts";
import { type RequestHandler, type ServerRequest, type ServerResponse } from "./exchange.ts";
import { holdBody } from "./expect-continue.ts";
import { createHeaderWatch } from "./header-timeout.ts";
import { writeResponse } from "./response.ts";
import { setTimeoutAfterIo, endWhenIdle, endOnClientClose } from "./session-end.ts";

/** Where to listen, and what a client may take. Times are milliseconds. */
export interface ListenerOptions {
  readonly host: string;
  /** 0 lets the system choose. */
  readonly port: number;
  /** Gives the certificate chain and key in PEM, which may be renewed: TLS, with ALPN for both protocols. */
  readonly tls: ReadCertificate | undefined;
  /** How often it is looked whether they were renewed; default a minute. */
  readonly renewalCheckMs?: number;
  readonly maxConnections: number;
  /** The largest headers of a request. On HTTP/2 each counts 32 bytes more (RFC 9113 section 6.5.2). */
  readonly maxHeaderBytes: number;
  /** For a TLS handshake, an HTTP/2 preface with its first request, and the headers of every request. */
  readonly headerTimeoutMs: number;
  /** For a whole HTTP/1.1 request with its body. On HTTP/2 the deadline of the call does this. */
  readonly requestTimeoutMs: number;
  /**
   * For a connection between requests; default 75 s, above what load balancers use. For an answer that is over, while its client
   * takes nothing of it, some times as long.
   */
  readonly idleTimeoutMs?: number;
  readonly log: Logger;
}

/** A port that is served. */
export interface Listener {
  readonly port: number;
  /** Connections that are open, by protocol. */
  readonly connections: Readonly<Record<"http/1.1" | "h2", number>>;
  /**
   * Takes no more connections, tells clients that the open ones end (GOAWAY, `Connection: close`), and lets requests in
   * flight finish for `deadlineMs`; then destroys what is left. Resolves when every connection is gone.
   */
  close(deadlineMs: number): Promise<void>;
}

const IDLE_TIMEOUT_MS = 75_000;
const CHECK_INTERVAL_MS = 1_000;
const REJECTION_LOG_INTERVAL_MS = 10_000;
const MAX_CONCURRENT_STREAMS = 256;
/** One connection carries many calls, so its window must not be that of one. */
const CONNECTION_WINDOW_BYTES = 1024 * 1024;
/** Enough for its streams' windows (64 KiB each) beside what is being sent; Node's unit is the megabyte. */
const MAX_SESSION_MEMORY_MB = 64;
/** How HTTP/2's preface begins (RFC 9113 section 3.4); no HTTP/1.1 method does. */
const PREFACE_START = "PRI";

/**
 * Serves Connect, gRPC, gRPC-Web and plain HTTP on one port, over HTTP/1.1 and HTTP/2, in the clear (h2c with prior
 * knowledge) or in TLS: the first three bytes of a connection say which protocol it speaks.
 *
 * @throws Error, with a line for the operator, where the port or the certificate cannot be used.
 */
export async function listen(options: ListenerOptions, handler: RequestHandler): Promise<Listener> {
  const h1 = createHttp1(options, handler);
  const h2 = createHttp2(options, handler);
  const sockets = new Set<net.Socket>();
  const undecided = new Set<net.Socket>();

  const decide = (socket: net.Socket): void => {
    undecided.add(socket);
    const cancelTimeout = setTimeoutAfterIo(options.headerTimeoutMs, () => socket.destroy());
    const settled = (): void => {
      cancelTimeout();
      undecided.delete(socket);
    };
    // Who ends its side before it has said anything wants nothing, and no "readable" tells of that.
    const onLost = (): void => void socket.destroy();
    socket.on("error", onLost).on("end", onLost).once("close", settled);
    const sniff = (): void => {
      const start = socket.read(PREFACE_START.length) as Buffer | null;
      if (start === null) {
        socket.once("readable", sniff);
        return;
      }
      settled();
      socket.off("error", onLost).off("end", onLost).off("close", settled);
      socket.unshift(start);
      (start.toString("latin1") === PREFACE_START ? h2.server : h1.server).emit("connection", socket);
    };
    sniff();
  };

  const front =
    options.tls === undefined
      ? net.createServer(SOCKET_OPTIONS, decide)
      : createTls(options, options.tls, decide);
  front.maxConnections = options.maxConnections;
  front.on("drop", logRejectedConnections(options));
  front.on("connection", (socket: net.Socket) => {
    sockets.add(socket);
    socket.once("close", () => sockets.delete(socket));
  });
  await bind(front, options);
  // A server that does not listen itself checks its timeouts only once it believes that it does.
  h1.server.emit("listening");

  return {
    port: (front.address() as net.AddressInfo).port,
    get connections() {
      return { "http/1.1": sockets.size - undecided.size - h2.connections, h2: h2.connections };
    },
    async close(deadlineMs) {
      const closed = new Promise<void>((resolve) => front.close(() => resolve()));
      for (const socket of undecided) socket.destroy();
      h1.drain();
      h2.drain();
      const timer = setTimeout(() => {
        if (sockets.size > 0)
          options.log.warn("Connections were cut at the end of the drain", { connections: sockets.size });
        for (const socket of sockets) socket.destroy();
      }, deadlineMs);
      await closed;
      clearTimeout(timer);
      h1.server.close();
    },
  };
}

/** Says that connections are refused, at most every ten seconds: each refusal would be a line that a stranger causes. */
function logRejectedConnections({ log, maxConnections }: ListenerOptions): () => void {
  let rejected = 0;
  return () => {
    rejected += 1;
    if (rejected > 1) return;
    setTimeout(() => {
      log.warn("Connections were refused: as many as WEIR_MAX_CONNECTIONS are open", {
        refused: rejected,
        maxConnections,
      });
      rejected = 0;
    }, REJECTION_LOG_INTERVAL_MS).unref();
  };
}

/**
 * Half-open, as Node's own HTTP servers have it, since they see to a client that ends its side: on HTTP/2 what is being
 * answered finishes; on HTTP/1.1 it counts as gone, as it cannot be told from one that has closed the connection.
 */
const SOCKET_OPTIONS = {
  noDelay: true,
  allowHalfOpen: true,
  // A client that vanishes without a word, while there is nothing that could be sent to it.
  keepAlive: true,
  keepAliveInitialDelay: 30_000,
} as const;

function createTls(
  options: ListenerOptions,
  read: ReadCertificate,
  onConnection: (socket: net.Socket) => void,
): tls.Server {
  try {
    const inUse = read();
    const server = tls.createServer({
      ...SOCKET_OPTIONS,
      cert: inUse.certificate,
      key: inUse.key,
      ALPNProtocols: ["h2", "http/1.1"],
      handshakeTimeout: options.headerTimeoutMs,
    });
    server.on("secureConnection", onConnection);
    server.on("tlsClientError", (error, socket) => {
      options.log.debug("A TLS handshake failed", { error });
      socket.destroy();
    });
    renewCertificate(server, inUse, read, options);
    return server;
  } catch (cause) {
    throw new OperatorError(`The TLS certificate and key cannot be used: ${(cause as Error).message}`, {
      cause,
    });
  }
}

async function bind(front: net.Server, { host, port }: ListenerOptions): Promise<void> {
  await new Promise<void>((resolve, reject) => {
    front.once("error", (cause: NodeJS.ErrnoException) =>
      reject(new OperatorError(describeBindError(cause, host, port), { cause })),
    );
    front.listen(port, host, resolve);
  });
  front.removeAllListeners("error");
}

function describeBindError(error: NodeJS.ErrnoException, host: string, port: number): string {
  const address = `${host}:${String(port)}`;
  if (error.code === "EADDRINUSE")
    return `Cannot listen on ${address}: another process does (WEIR_PORT chooses another port)`;
  if (error.code === "EADDRNOTAVAIL")
    return `Cannot listen on ${address}: this machine has no such address (WEIR_HOST)`;
  if (error.code === "EACCES")
    return `Cannot listen on ${address}: this user may not (WEIR_PORT above 1023 needs no rights)`;
  return `Cannot listen on ${address}: ${error.message}`;
}

/** One protocol's server, fed with connections by hand. */
interface ProtocolServer<S> {
  readonly server: S;
  /** Ends idle connections now and each other one once its requests are answered. */
  drain(): void;
}

function createHttp1(options: ListenerOptions, handler: RequestHandler): ProtocolServer<http.Server> {
  const open = new Set<http.ServerResponse>();
  let draining = false;
  const server = http.createServer({
    headersTimeout: options.headerTimeoutMs,
    requestTimeout: options.requestTimeoutMs,
    keepAliveTimeout: options.idleTimeoutMs ?? IDLE_TIMEOUT_MS,
    connectionsCheckingInterval: Math.min(CHECK_INTERVAL_MS, options.headerTimeoutMs),
    maxHeaderSize: options.maxHeaderBytes,
    // Refused here, with words.
    requireHostHeader: false,
  });
  // What is above a count Node drops without a word; the size bounds them.
  server.maxHeadersCount = 0;
  handleClientErrors(server, options.maxHeaderBytes);
  const closeIdle = (): void => {
    // For Node a connection is idle once its answer is written, though the client has yet to take it.
    for (const response of open) if (response.writableEnded) return;
    server.closeIdleConnections();
  };
  const watch = createStallWatch<http.ServerResponse>({
    ...stallTimeoutsOf(options),
    connectionOf: ({ socket }) => socket,
  });
  onRequest<http.IncomingMessage, http.ServerResponse>(server, watch, (request, response) => {
    if (draining) response.shouldKeepAlive = false;
    open.add(response);
    response.once("close", () => {
      open.delete(response);
      if (draining) setImmediate(closeIdle);
    });
    if (request.headers.host === undefined && request.httpVersion === "1.1")
      void writeResponse(hostMissing(), request, response);
    else {
      toOriginForm(request);
      handler(request, response);
    }
  });
  return {
    server,
    drain() {
      draining = true;
      for (const response of open) response.shouldKeepAlive = false;
      closeIdle();
    },
  };
}

/** A target that names its host, as to a proxy, is taken as well, and its host in place of the Host header (RFC 9112 section 3.2.2). */
function toOriginForm(request: http.IncomingMessage): void {
  const [, host, target = ""] = /^https?:\/\/([^/?]+)(.*)$/is.exec(request.url ?? "") ?? [];
  if (host === undefined) return;
  request.url = target.startsWith("/") ? target : `/${target}`;
  request.headers.host = host;
}

function stallTimeoutsOf({
  idleTimeoutMs = IDLE_TIMEOUT_MS,
  headerTimeoutMs,
}: ListenerOptions): StallTimeouts {
  return { idleMs: idleTimeoutMs, endingMs: headerTimeoutMs };
}

/** Takes the requests of either protocol, with those that wait for the server before they send their body. */
function onRequest<Q extends ServerRequest, R extends ServerResponse>(
  server: NodeJS.EventEmitter,
  watch: (response: R) => void,
  handler: (request: Q, response: R) => void,
): void {
  server.on("request", (request: Q, response: R) => {
    watch(response);
    handler(request, response);
  });
  server.on("checkContinue", (request: Q, response: R) => {
    watch(response);
    holdBody(request, response);
    handler(request, response);
  });
  server.on("checkExpectation", (request: Q, response: R) => {
    watch(response);
    void writeResponse(expectationFailed(), request, response);
  });
}

function createHttp2(
  options: ListenerOptions,
  handler: RequestHandler,
): ProtocolServer<http2.Http2Server> & { readonly connections: number } {
  const sessions = new Map<http2.Http2Session, { readonly socket: net.Socket; readonly end: () => void }>();
  const headers = createHeaderWatch(options.headerTimeoutMs);
  const server = http2.createServer({
    settings: { maxConcurrentStreams: MAX_CONCURRENT_STREAMS, maxHeaderListSize: options.maxHeaderBytes },
    maxSessionMemory: MAX_SESSION_MEMORY_MB,
    // With more headers a request is reset without an answer; their size bounds them.
    maxHeaderListPairs: options.maxHeaderBytes,
  });
  const watch = createStallWatch<http2.Http2ServerResponse>({
    ...stallTimeoutsOf(options),
    connectionOf: ({ stream: { session } }) => session && sessions.get(session)?.socket,
  });
  onRequest(server, watch, handler);
  server.on("sessionError", (error) => options.log.debug("An HTTP/2 connection failed", { error }));
  // What a session gives out as its socket cannot be destroyed.
  let latest: net.Socket;
  server.prependListener("connection", (socket: net.Socket) => (latest = socket));
  server.on("session", (session) => {
    const socket = latest;
    session.setLocalWindowSize(CONNECTION_WINDOW_BYTES);
    headers.add(session);
    endOnClientClose(session);
    sessions.set(session, { socket, end: endWhenIdle(session, socket, stallTimeoutsOf(options)) });
    session.once("close", () => sessions.delete(session));
  });
  return {
    server,
    get connections() {
      return sessions.size;
    },
    drain() {
      for (const { end } of sessions.values()) end();
    },
  };
}
