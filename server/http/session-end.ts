import * as http2 from "node:http2";
import { type Socket } from "node:net";
import { type StallTimeouts, STALL_FACTOR } from "./stalled-responses.ts";

/**
 * A client that leaves without a GOAWAY ends its side of the connection and no more: Node would keep the session, as one
 * that may still be answered. What is being answered may finish. A request whose body is not whole never will be, and
 * would hold what it has of it until its deadline: it is cancelled (RFC 9113 section 8.1.1). One that has said GOAWAY and leaves
 * before its streams have ended wants none of them.
 */
export function endOnClientClose(session: http2.ServerHttp2Session): void {
  const open = new Set<http2.ServerHttp2Stream>();
  session.on("stream", (stream) => {
    open.add(stream);
    stream.once("close", () => open.delete(stream));
  });
  let sentGoaway = false;
  session.once("goaway", () => (sentGoaway = true));
  session.socket.once("end", () => {
    if (sentGoaway) return session.destroy();
    for (const stream of open) {
      if (stream.state.remoteClose === 0) stream.close(http2.constants.NGHTTP2_CANCEL);
    }
    session.close();
  });
}

/**
 * Node keeps a session for ever that sends half a preface, half a header block, or nothing any more.
 *
 * @returns what ends the session in good order.
 */
export function endWhenIdle(
  session: http2.ServerHttp2Session,
  socket: Socket,
  { idleMs, endingMs }: StallTimeouts,
): () => void {
  let streams = 0;
  let timer: NodeJS.Timeout | undefined;
  const cancelTimeout = setTimeoutAfterIo(endingMs, () => session.destroy());
  const end = (): void => {
    session.close();
    clearTimeout(timer);
    // A peer that reads no more, or does not end its side, would hold the connection; what it has yet to read would be lost to it.
    const timeoutMs = socket.readableEnded ? endingMs : idleMs * STALL_FACTOR;
    if (streams === 0) timer = setTimeout(() => socket.destroy(), timeoutMs);
  };
  session.on("stream", (stream) => {
    streams += 1;
    cancelTimeout();
    clearTimeout(timer);
    stream.once("close", () => {
      streams -= 1;
      if (streams > 0) return;
      if (session.closed) end();
      else timer = setTimeout(end, idleMs);
    });
  });
  session.once("close", () => {
    cancelTimeout();
    clearTimeout(timer);
  });
  return end;
}

/**
 * Acts after that time, in milliseconds, unless what it returns is called before. What has come by then is read first: else a
 * server that was busy for so long would take its clients for silent.
 */
export function setTimeoutAfterIo(ms: number, act: () => void): () => void {
  let reading: NodeJS.Immediate | undefined;
  const timer = setTimeout(() => (reading = setImmediate(act)), ms);
  return () => {
    clearTimeout(timer);
    clearImmediate(reading);
  };
}
