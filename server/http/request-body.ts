import * as http from "node:http";
import * as http2 from "node:http2";
import { type Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { Code } from "@connectrpc/connect";
import { type BodyBudget } from "./body-budget.ts";
import { abortableItems, causeOf, clientGone, abortErrorOf } from "./deadlines.ts";
import { messageTooLarge, toConnectError } from "../rpc/errors.ts";
import { sendContinue, awaitsContinue } from "./expect-continue.ts";
import { type Coding, inflate, isCoding } from "./inflate.ts";
import { type ServerRequest, type ServerResponse } from "./exchange.ts";

/**
 * Yields a body's chunks until the signal is aborted, so a stalled client cannot hold a call past its deadline. A
 * broken connection becomes CANCELLED.
 */
export async function* bodyChunks(
  body: AsyncIterable<Uint8Array>,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  const chunks = abortableItems(body, signal);
  try {
    yield* chunks;
  } catch (error) {
    const cause = causeOf(error, signal);
    throw cause === error && !signal.aborted ? clientGone(error) : cause;
  }
}

/** Limits for reading a body. */
export interface BodyLimits {
  readonly maxBytes: number;
  /** The memory budget shared by all bodies being read. */
  readonly bodies: BodyBudget;
}

/**
 * Reads a whole request body and decompresses it if needed (gzip, br).
 *
 * @throws ConnectError MESSAGE_TOO_LARGE above `maxBytes`, before or after decompression; UNSUPPORTED_MEDIA_TYPE for
 * another encoding; INVALID_REQUEST if it cannot be decompressed; BODY_CAPACITY; or the signal's error.
 */
export async function readBody(
  request: ServerRequest,
  { maxBytes, bodies }: BodyLimits,
  signal: AbortSignal,
): Promise<Uint8Array> {
  const coding = codingOf(request.headers["content-encoding"]);
  const reservation = bodies.open();
  try {
    const chunks: Uint8Array[] = [];
    await readChunks(request, maxBytes, signal, (chunk, size) => {
      chunks.push(chunk);
      return reservation.reserve(size);
    });
    const body = chunks.length === 1 && chunks[0] ? chunks[0] : Buffer.concat(chunks);
    return coding === undefined ? body : await inflate(coding, body, maxBytes, reservation.reserve);
  } finally {
    reservation.release();
  }
}

/** Gets a chunk of a body, and the size so far. It can end the reading by returning an error. */
export type OnChunk = (chunk: Uint8Array, size: number) => Error | undefined;

/**
 * Passes on a body's chunks as they were sent, and keeps none. It uses stream events, because an async iterator costs
 * promises and listeners for every chunk.
 *
 * @throws ConnectError MESSAGE_TOO_LARGE above `maxBytes`, or the signal's error.
 */
export function readChunks(
  request: ServerRequest,
  maxBytes: number,
  signal: AbortSignal,
  onChunk: OnChunk,
): Promise<void> {
  const announced = Number(request.headers["content-length"] ?? 0);
  if (announced > maxBytes) return Promise.reject(messageTooLarge(maxBytes, announced));
  if (request.destroyed) return Promise.reject(clientGone());
  return new Promise((resolve, reject) => {
    let size = 0;
    /** Must run synchronously: "close" follows "end" at once and would look like a lost connection. */
    const cleanUp = (): void => {
      request.off("data", onData).off("end", onEnd).off("error", onLost).off("close", onLost);
      signal.removeEventListener("abort", onAbort);
      // discardBody handles the rest.
      request.pause();
    };
    const onData = (chunk: Uint8Array): void => {
      size += chunk.byteLength;
      const rejection = size > maxBytes ? messageTooLarge(maxBytes) : onChunk(chunk, size);
      if (rejection === undefined) return;
      cleanUp();
      reject(rejection);
    };
    const onEnd = (): void => {
      cleanUp();
      resolve();
    };
    const onLost = (error?: Error): void => {
      cleanUp();
      reject(clientGone(error));
    };
    const onAbort = (): void => {
      cleanUp();
      reject(abortErrorOf(signal));
    };
    request.on("data", onData).once("end", onEnd).once("error", onLost).once("close", onLost);
    signal.addEventListener("abort", onAbort);
    if (signal.aborted) onAbort();
    else sendContinue(request);
  });
}

function codingOf(coding: string | undefined): Coding | undefined {
  // Content codings are case-insensitive (RFC 9110 section 8.4.1).
  const known = coding?.toLowerCase() ?? "";
  if (known === "" || known === "identity") return undefined;
  if (isCoding(known)) return known;
  throw toConnectError({
    code: Code.InvalidArgument,
    reason: "UNSUPPORTED_MEDIA_TYPE",
    message: `The content-encoding "${known.slice(0, 64)}" is not supported: use gzip, br or none.`,
  });
}

const MAX_DISCARDED_BYTES = 256 * 1024;
const DISCARD_MS = 250;
const LINGER_MS = 30_000;

/**
 * Deals with the unread body of an HTTP/1.1 request before an early response is written. Many clients read the response
 * only after sending everything, so a small remainder is read and discarded. If it is large or slow, the connection is
 * closed after the response, with time for the client to read it.
 */
export async function discardBody(request: ServerRequest, response: ServerResponse): Promise<void> {
  if (!(request instanceof http.IncomingMessage) || !(response instanceof http.ServerResponse)) return;
  if (request.complete || request.destroyed) return;
  if (!awaitsContinue(request)) {
    const giveUp = new AbortController();
    const timer = sleep(DISCARD_MS, undefined, { signal: giveUp.signal, ref: false }).catch(() => undefined);
    await Promise.race([discard(request), timer]);
    giveUp.abort();
    if (request.complete) return;
  }
  response.shouldKeepAlive = false;
  lingerAtEnd(request.socket, request);
}

/**
 * Closes the connection in stages after its last response (RFC 9112 section 9.6), because a reset could make the client
 * lose that response. The server ends its side, and discards the rest of `request` until the client closes, for at most
 * 30 seconds.
 */
export function lingerAtEnd(socket: Socket, request?: http.IncomingMessage): void {
  // Node.js calls this once the last response is written.
  socket.destroySoon = () => {
    if (socket.destroyed) return;
    const timer = setTimeout(() => socket.destroy(), LINGER_MS).unref();
    socket.once("close", () => clearTimeout(timer)).end();
    // An iterator that was left unfinished would keep the stream paused.
    request
      ?.removeAllListeners("readable")
      .on("data", () => undefined)
      .resume();
  };
}

async function discard(request: http.IncomingMessage): Promise<void> {
  let size = 0;
  try {
    for await (const chunk of request.iterator({ destroyOnReturn: false })) {
      size += (chunk as Uint8Array).byteLength;
      if (size > MAX_DISCARDED_BYTES) return;
    }
  } catch {
    // The client has disconnected.
  }
}

/** On HTTP/2, asks the client to stop sending its body once the response is written (RFC 9113 section 8.1). */
export function stopSending(request: ServerRequest): void {
  if (!(request instanceof http2.Http2ServerRequest) || request.complete) return;
  const { stream } = request;
  const stop = (): void => {
    if (!stream.destroyed && stream.state.remoteClose === 0) stream.close(http2.constants.NGHTTP2_NO_ERROR);
  };
  // A HEAD response ends with its headers. They are written in this tick, and Node.js emits no event afterwards.
  if (request.method === "HEAD") setImmediate(stop);
  // Otherwise Node.js writes the last frame in a setImmediate after this event. An earlier reset would drop it.
  else stream.once("wantTrailers", () => setImmediate(stop));
}
