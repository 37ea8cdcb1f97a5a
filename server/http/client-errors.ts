import * as http from "node:http";
import { type Socket } from "node:net";
import { type Duplex } from "node:stream";
import { Code, type ConnectError } from "@connectrpc/connect";
import { toHttpResponse, toConnectError } from "../rpc/errors.ts";
import { type HttpResponse } from "./exchange.ts";
import { lingerAtEnd } from "./request-body.ts";

/**
 * Responds to HTTP/1.1 parse errors and CONNECT requests with Weir's usual error body, then closes the connection.
 *
 * Node.js would write a bare 400 in place of the next pending response. Garbage after a valid request would then tell
 * its sender that an accepted event had failed. Here pending responses are sent first, and only the malformed request
 * gets the error.
 *
 * @param maxHeaderBytes the server's maxHeaderSize.
 */
export function handleClientErrors(server: http.Server, maxHeaderBytes: number): void {
  const latest = new WeakMap<Duplex, http.ServerResponse>();
  const failed = new WeakSet<Duplex>();
  const note = (request: http.IncomingMessage, response: http.ServerResponse): void =>
    void latest.set(request.socket, response);
  for (const event of ["request", "checkContinue", "checkExpectation"]) server.prependListener(event, note);

  // Node.js has detached the socket from the server at this point.
  server.on("connect", (_, stream) => {
    const socket = stream as Socket;
    socket.on("error", () => void socket.destroy());
    socket.resume();
    lingerAtEnd(socket);
    const response = latest.get(socket);
    if (response === undefined || response.writableFinished) {
      socket.end(serializeResponse(connectUnsupported()), () => socket.destroySoon());
    } else endAfter(response, socket);
  });

  server.on("clientError", (error: ParserError, stream) => {
    const socket = stream as Socket;
    // Every later chunk on this connection fails to parse too.
    if (failed.has(socket)) return;
    failed.add(socket);
    const isParseError = error.code?.startsWith("HPE_") === true || error.code === "ERR_HTTP_REQUEST_TIMEOUT";
    if (!isParseError || !socket.writable) return void socket.destroy();
    const rejection = (): HttpResponse => rejectionOf(error, maxHeaderBytes);
    lingerAtEnd(socket);
    const response = latest.get(socket);
    if (response === undefined || (response.req.complete && response.writableFinished)) {
      socket.end(serializeResponse(rejection()), () => socket.destroySoon());
    } else if (response.req.complete || response.writableEnded) endAfter(response, socket);
    else if (response.headersSent) socket.destroy();
    else {
      const { status, headers, body } = rejection();
      response.writeHead(status, {
        ...headers,
        "content-length": Buffer.byteLength(body),
        connection: "close",
      });
      response.end(body);
    }
  });
}

interface ParserError extends Error {
  readonly code?: string;
  /** The parser's description. It is a fixed string, never client input. */
  readonly reason?: string;
}

/** Closes the connection after this response, the last pending one, is written. */
function endAfter(response: http.ServerResponse, socket: Socket): void {
  if (response.writableFinished) socket.destroySoon();
  else if (response.headersSent) response.once("finish", () => socket.destroySoon());
  else response.shouldKeepAlive = false;
}

function rejectionOf({ code, reason }: ParserError, maxHeaderBytes: number): HttpResponse {
  switch (code) {
    case "HPE_HEADER_OVERFLOW":
      return errorResponse(
        431,
        toConnectError({
          code: Code.ResourceExhausted,
          reason: "MESSAGE_TOO_LARGE",
          message: `The headers exceed the limit of ${String(maxHeaderBytes)} bytes.`,
          metadata: { limit: String(maxHeaderBytes), unit: "bytes", setting: "WEIR_MAX_HEADER_SIZE" },
        }),
      );
    case "HPE_CHUNK_EXTENSIONS_OVERFLOW":
      return errorResponse(
        413,
        toConnectError({
          code: Code.ResourceExhausted,
          reason: "MESSAGE_TOO_LARGE",
          message: "The chunk extensions in the body are too large. Omit them.",
        }),
      );
    case "ERR_HTTP_REQUEST_TIMEOUT":
      return errorResponse(
        408,
        toConnectError({
          code: Code.DeadlineExceeded,
          reason: "DEADLINE_EXCEEDED",
          message: "The request timed out. Send its headers and body without pausing.",
        }),
      );
    default:
      return errorResponse(
        400,
        toConnectError({
          code: Code.InvalidArgument,
          reason: "INVALID_REQUEST",
          message: `Malformed HTTP/1.1 request: ${reason ?? "it is incomplete"}.`,
        }),
      );
  }
}

/** The response to CONNECT (RFC 9110 section 9.3.6), which asks for a tunnel. */
function connectUnsupported(): HttpResponse {
  return errorResponse(
    501,
    toConnectError({
      code: Code.Unimplemented,
      reason: "UNIMPLEMENTED",
      message: "CONNECT is not supported: this server is not a proxy.",
    }),
  );
}

/** The response to an Expect header other than 100-continue (RFC 9110 section 10.1.1). */
export function expectationFailed(): HttpResponse {
  return errorResponse(
    417,
    toConnectError({
      code: Code.InvalidArgument,
      reason: "INVALID_REQUEST",
      message: "Only `Expect: 100-continue` is supported.",
    }),
  );
}

/** The response to an HTTP/1.1 request without a Host header (RFC 9112 section 3.2). */
export function hostMissing(): HttpResponse {
  return errorResponse(
    400,
    toConnectError({
      code: Code.InvalidArgument,
      reason: "INVALID_REQUEST",
      message: "The Host header is required.",
    }),
  );
}

function errorResponse(status: number, error: ConnectError): HttpResponse {
  return { ...toHttpResponse(error), status };
}

/** Serializes a response by hand, for when Node.js has no request to attach it to. */
function serializeResponse({ status, headers, body }: HttpResponse): Uint8Array {
  const fields = Object.entries({
    ...headers,
    "content-length": String(Buffer.byteLength(body)),
    date: new Date().toUTCString(),
    connection: "close",
  }).map(([name, value]) => `${name}: ${value}\r\n`);
  const head = `HTTP/1.1 ${String(status)} ${http.STATUS_CODES[status] ?? ""}\r\n${fields.join("")}\r\n`;
  return Buffer.concat([Buffer.from(head, "latin1"), Buffer.from(body)]);
}
