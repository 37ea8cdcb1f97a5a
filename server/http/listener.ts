import * as http from "node:http";
import * as http2 from "node:http2";
import * as net from "node:net";
import * as tls from "node:tls";
import { createInFlight } from "#runtime/in-flight.ts";
import { type Logger } from "#runtime/log.ts";
import { OperatorError } from "#runtime/service.ts";
import { createStallWatch, type StallTimeouts } from "./stalled-responses.ts";
import { type ReadCertificate, renewCertificate } from "./certificate.ts";
import { handleClientErrors, expectationFailed, hostMissing } from "./client-errors.ts";
import { type RequestHandler, type ServerRequest, type ServerResponse } from "./exchange.ts";
import { deferContinue } from "./expect-continue.ts";
import { createHeaderWatch } from "./header-timeout.ts";
import { writeResponse } from "./response.ts";
import { setTimeoutAfterIo, endWhenIdle, endOnClientClose } from "./session-end.ts";

/** Where to listen, and the limits for clients. Times are in milliseconds. */
export interface ListenerOptions {
  readonly host: string;
  /** 0 lets the system choose. */
  readonly port: number;
  /** Enables TLS, with ALPN for both protocols. It is polled, so the certificate can be renewed. */
  readonly tls: ReadCertificate | undefined;
  /** How often to check for a renewed certificate. Default: one minute. */
  readonly renewalCheckMs?: number;
  readonly maxConnections: number;
  /** The size limit of a request's headers. On HTTP/2 each header counts 32 extra bytes (RFC 9113 section 6.5.2). */
  readonly maxHeaderBytes: number;
  /** The timeout for a TLS handshake, for an HTTP/2 preface with its first request, and for each request's headers. */
  readonly headerTimeoutMs: number;
  /** The timeout for a whole HTTP/1.1 request, body included. On HTTP/2 the call's deadline covers this. */
  readonly requestTimeoutMs: number;
  /**
   * The timeout between requests on a connection. Default: 620 s, or 75 s while over half of `maxConnections` are open. A
   * finished response that the client does not read gets a multiple of the shorter one.
   */
  readonly idleTimeoutMs?: number;
  readonly log: Logger;
}

/** An open port. */
export interface Listener {
  readonly port: number;
  /** Open connections, by protocol. */
  readonly connections: Readonly<Record<"http/1.1" | "h2", number>>;
  /**
   * Stops accepting connections, tells clients to close theirs (GOAWAY, `Connection: close`), waits up to `deadlineMs`
   * for in-flight requests, then destroys what is left. Resolves when all connections are closed.
   */
  close(deadlineMs: number): Promise<void>;
}

/**
 * A load balancer must be the one that closes an idle connection, or it may send a request just as Weir closes it. Heroku's
 * waits for 90 s, and Google's for 600 s.
 */
const LONG_IDLE_TIMEOUT_MS = 620_000;
/** Applies while over half of the allowed connections are open, so that the long timeout can hold at most half of them. */
const SHORT_IDLE_TIMEOUT_MS = 75_000;
const CHECK_INTERVAL_MS = 1_000;
const REJECTION_LOG_INTERVAL_MS = 10_000;
const MAX_CONCURRENT_STREAMS = 256;
/** A connection carries many calls, so its window must be larger than one stream's. */
const CONNECTION_WINDOW_BYTES = 1024 * 1024;
/** Enough for all stream windows (64 KiB each) plus outgoing data. Node.js takes this in megabytes. */
const MAX_SESSION_MEMORY_MB = 64;
/** The start of the HTTP/2 preface (RFC 9113 section 3.4). No HTTP/1.1 method begins like this. */
const PREFACE_START = "PRI";

/**
 * Serves Connect, gRPC, gRPC-Web and plain HTTP on one port, over HTTP/1.1 and HTTP/2, with TLS or without (h2c with
 * prior knowledge). The first three bytes of a connection select the protocol.
 *
 * @throws OperatorError if the port or the certificate cannot be used.
 */
export async function listen(options: ListenerOptions, handler: RequestHandler): Promise<Listener> {
  const sockets = new Set<net.Socket>();
  const keepAliveMs = (): number =>
    options.idleTimeoutMs ??
    (sockets.size > options.maxConnections / 2 ? SHORT_IDLE_TIMEOUT_MS : LONG_IDLE_TIMEOUT_MS);
  const h1 = createHttp1(options, handler);
  const h2 = createHttp2(options, handler, keepAliveMs);
  const undecided = new Set<net.Socket>();

  const decide = (socket: net.Socket): void => {
    undecided.add(socket);
    const cancelTimeout = setTimeoutAfterIo(options.headerTimeoutMs, () => socket.destroy());
    const cleanUp = (): void => {
      cancelTimeout();
      undecided.delete(socket);
    };
    // A client may half-close before sending anything, and that emits no "readable".
    const onLost = (): void => void socket.destroy();
    socket.on("error", onLost).on("end", onLost).once("close", cleanUp);
    const sniff = (): void => {
      const start = socket.read(PREFACE_START.length) as Buffer | null;
      if (start === null) {
        socket.once("readable", sniff);
        return;
      }
      cleanUp();
      socket.off("error", onLost).off("end", onLost).off("close", cleanUp);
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
    h1.server.keepAliveTimeout = keepAliveMs();
    socket.once("close", () => {
      sockets.delete(socket);
      h1.server.keepAliveTimeout = keepAliveMs();
    });
  });
  await bind(front, options);
  // An http.Server starts checking its timeouts on "listening", and this one never listens itself.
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
          options.log.warn("Closed connections that were still open after the drain timeout", {
            connections: sockets.size,
          });
        for (const socket of sockets) socket.destroy();
      }, deadlineMs);
      await closed;
      clearTimeout(timer);
      h1.server.close();
    },
  };
}

/** Logs rejected connections at most every ten seconds, so that anonymous clients cannot flood the log. */
function logRejectedConnections({ log, maxConnections }: ListenerOptions): () => void {
  let rejected = 0;
  return () => {
    rejected += 1;
    if (rejected > 1) return;
    setTimeout(() => {
      log.warn("Rejected connections: WEIR_MAX_CONNECTIONS was reached", {
        rejected,
        maxConnections,
      });
      rejected = 0;
    }, REJECTION_LOG_INTERVAL_MS).unref();
  };
}

/**
 * Half-open sockets, as in Node's own HTTP servers, which handle a half-close themselves. On HTTP/2, responses in
 * progress finish. On HTTP/1.1 the client counts as disconnected, because a half-close looks the same as a close.
 */
const SOCKET_OPTIONS = {
  noDelay: true,
  allowHalfOpen: true,
  // Detects a client that vanishes while there is nothing to send to it.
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
    return `Cannot listen on ${address}: the port is in use (set WEIR_PORT to another)`;
  if (error.code === "EADDRNOTAVAIL")
    return `Cannot listen on ${address}: this machine has no such address (WEIR_HOST)`;
  if (error.code === "EACCES")
    return `Cannot listen on ${address}: permission denied (a WEIR_PORT above 1023 needs no privileges)`;
  return `Cannot listen on ${address}: ${error.message}`;
}

/** The server for one protocol. It does not listen: connections are handed to it. */
interface ProtocolServer<S> {
  readonly server: S;
  /** Closes idle connections now, and the others once their responses are sent. */
  drain(): void;
}

function createHttp1(options: ListenerOptions, handler: RequestHandler): ProtocolServer<http.Server> {
  const open = createInFlight<http.ServerResponse>();
  let draining = false;
  const server = http.createServer({
    headersTimeout: options.headerTimeoutMs,
    requestTimeout: options.requestTimeoutMs,
    connectionsCheckingInterval: Math.min(CHECK_INTERVAL_MS, options.headerTimeoutMs),
    maxHeaderSize: options.maxHeaderBytes,
    // Checked below, where the response can explain the problem.
    requireHostHeader: false,
  });
  // Node.js silently drops headers beyond this count. The size limit bounds them anyway.
  server.maxHeadersCount = 0;
  handleClientErrors(server, options.maxHeaderBytes);
  const closeIdle = (): void => {
    // Node.js treats a connection as idle once its response has ended, even if the client has not read it yet.
    if (!open.list().some((response) => response.writableEnded)) server.closeIdleConnections();
  };
  const watch = createStallWatch<http.ServerResponse>({
    ...stallTimeoutsOf(options),
    connectionOf: ({ socket }) => socket,
  });
  onRequest<http.IncomingMessage, http.ServerResponse>(server, watch, (request, response) => {
    // A connection that lingers after its last response is still read, but nothing can be answered on it.
    if (!request.socket.writable) return void request.socket.destroy();
    if (draining) response.shouldKeepAlive = false;
    const remove = open.add(response);
    response.once("close", () => {
      remove();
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
      for (const response of open.list()) response.shouldKeepAlive = false;
      closeIdle();
    },
  };
}

/** Accepts an absolute-form target, as sent to proxies. Its host replaces the Host header (RFC 9112 section 3.2.2). */
function toOriginForm(request: http.IncomingMessage): void {
  const [, host, target = ""] = /^https?:\/\/([^/?]+)(.*)$/is.exec(request.url ?? "") ?? [];
  if (host === undefined) return;
  request.url = target.startsWith("/") ? target : `/${target}`;
  request.headers.host = host;
}

function stallTimeoutsOf({
  idleTimeoutMs = SHORT_IDLE_TIMEOUT_MS,
  headerTimeoutMs,
}: ListenerOptions): StallTimeouts {
  return { idleMs: idleTimeoutMs, endingMs: headerTimeoutMs };
}

/** Subscribes to the requests of either protocol, including those with an Expect header. */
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
    deferContinue(request, response);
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
  keepAliveMs: () => number,
): ProtocolServer<http2.Http2Server> & { readonly connections: number } {
  const sessions = new Map<http2.Http2Session, { readonly socket: net.Socket; readonly end: () => void }>();
  const headers = createHeaderWatch(options.headerTimeoutMs);
  const server = http2.createServer({
    settings: { maxConcurrentStreams: MAX_CONCURRENT_STREAMS, maxHeaderListSize: options.maxHeaderBytes },
    maxSessionMemory: MAX_SESSION_MEMORY_MB,
    // Beyond this count a request is reset without a response. The size limit bounds them anyway.
    maxHeaderListPairs: options.maxHeaderBytes,
  });
  const watch = createStallWatch<http2.Http2ServerResponse>({
    ...stallTimeoutsOf(options),
    connectionOf: ({ stream: { session } }) => session && sessions.get(session)?.socket,
  });
  onRequest(server, watch, handler);
  server.on("sessionError", (error) => options.log.debug("An HTTP/2 connection failed", { error }));
  // `session.socket` is a proxy that cannot be destroyed, so remember the real socket.
  let latest: net.Socket;
  server.prependListener("connection", (socket: net.Socket) => (latest = socket));
  server.on("session", (session) => {
    const socket = latest;
    session.setLocalWindowSize(CONNECTION_WINDOW_BYTES);
    headers.add(session);
    endOnClientClose(session);
    sessions.set(session, {
      socket,
      end: endWhenIdle(session, socket, stallTimeoutsOf(options), keepAliveMs),
    });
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
