import { once } from "node:events";
import * as http2 from "node:http2";
import * as net from "node:net";
import { onTestFinished } from "vitest";
import { type RequestHandler } from "../../../server/http/exchange.ts";
import { type Listener, listen, type ListenerOptions } from "../../../server/http/listener.ts";
import { silentLogger } from "../../support/logger.ts";

// A listener per test, and clients that control every byte they send.

/** A timeout that no test reaches. */
export const NEVER_MS = 600_000;
export const HEADER_TIMEOUT_MS = 400;
export const SHORT_TIMEOUTS: Partial<ListenerOptions> = {
  headerTimeoutMs: HEADER_TIMEOUT_MS,
  requestTimeoutMs: 900,
};

export const echo: RequestHandler = (request, response) => {
  response.writeHead(200, { "content-type": "text/plain" });
  response.end(`HTTP/${request.httpVersion} ${request.url ?? ""}`);
};

export async function serve(
  handler: RequestHandler = echo,
  options: Partial<ListenerOptions> = {},
): Promise<Listener> {
  const listener = await listen(
    {
      host: "127.0.0.1",
      port: 0,
      tls: undefined,
      maxConnections: 100,
      maxHeaderBytes: 64 * 1024,
      headerTimeoutMs: NEVER_MS,
      requestTimeoutMs: NEVER_MS,
      log: silentLogger,
      ...options,
    },
    handler,
  );
  onTestFinished(() => listener.close(0));
  return listener;
}

export function connect(port: number): net.Socket {
  const socket = net.connect({ host: "127.0.0.1", port });
  socket.on("error", () => undefined);
  onTestFinished(() => void socket.destroy());
  return socket;
}

export function connectH2(url: string, options?: http2.SecureClientSessionOptions): http2.ClientHttp2Session {
  const session = http2.connect(url, options);
  session.on("error", () => undefined);
  onTestFinished(() => session.destroy());
  return session;
}

export async function getH2(session: http2.ClientHttp2Session, path: string): Promise<string> {
  const stream = session.request({ ":path": path });
  stream.setEncoding("utf8");
  let body = "";
  for await (const chunk of stream) body += chunk as string;
  return body;
}

/** Everything that the server sends until it closes the connection. */
export async function untilClosed(socket: net.Socket): Promise<string> {
  let text = "";
  socket.on("data", (chunk: Buffer) => (text += chunk.toString("latin1")));
  await once(socket, "close");
  return text;
}

export const PREFACE: Buffer = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
export const SETTINGS: Buffer = frame(4, 0, 0, Buffer.alloc(0));

export function frame(type: number, flags: number, stream: number, payload: Buffer): Buffer {
  const head = Buffer.alloc(9);
  head.writeUIntBE(payload.length, 0, 3);
  head[3] = type;
  head[4] = flags;
  head.writeUInt32BE(stream, 5);
  return Buffer.concat([head, payload]);
}
