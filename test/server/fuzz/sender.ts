import { once } from "node:events";
import * as http from "node:http";
import * as http2 from "node:http2";

import { type Case } from "./cases.ts";

/** The response to a case. */
export interface Reply {
  /** 0 if the connection closed without a response. */
  readonly status: number;
  /** The gRPC or gRPC-Web status, if there was one. */
  readonly grpcStatus: number | undefined;
  readonly text: string;
}

/** Sends cases exactly as given. */
export interface Sender extends Disposable {
  /** Rejects if no response arrives in time. */
  send(request: Case): Promise<Reply>;
}

const TIMEOUT_MS = 15_000;

/** A sender with one HTTP/1.1 connection per in-flight case, and one HTTP/2 connection. */
export function createSender(baseUrl: string): Sender {
  const { hostname, port } = new URL(baseUrl);
  const agent = new http.Agent({ keepAlive: true, maxSockets: 64 });
  let session: http2.ClientHttp2Session | undefined;

  const send1 = async ({ method, path, headers, body }: Case): Promise<Reply> => {
    const lengths = { "content-length": String(body.length) };
    const request = http.request({
      hostname,
      port,
      agent,
      method,
      path,
      headers: { ...headers, ...lengths },
    });
    request.setTimeout(TIMEOUT_MS, () => request.destroy(new Error("timed out")));
    const { promise, resolve, reject } = Promise.withResolvers<http.IncomingMessage>();
    request.once("response", resolve).once("error", reject);
    request.end(body);
    const response = await promise;
    const text = Buffer.concat((await response.toArray()) as Buffer[]).toString("latin1");
    return { status: response.statusCode ?? 0, grpcStatus: grpcStatusOf(response.headers, text), text };
  };

  const send2 = async ({ method, path, headers, body }: Case): Promise<Reply> => {
    if (session === undefined || session.closed || session.destroyed) {
      session = http2.connect(baseUrl);
      session.on("error", () => undefined);
    }
    const stream = session.request({ ...headers, ":method": method, ":path": path }, { endStream: false });
    stream.setTimeout(TIMEOUT_MS, () => stream.destroy(new Error("timed out")));
    let received: http2.IncomingHttpHeaders & http2.IncomingHttpStatusHeader = {};
    let trailers: http2.IncomingHttpHeaders = {};
    stream.on("response", (each) => (received = each)).on("trailers", (each) => (trailers = each));
    const chunks: Buffer[] = [];
    stream.on("data", (chunk: Buffer) => void chunks.push(chunk));
    const closed = once(stream, "close");
    stream.end(body);
    await closed;
    const text = Buffer.concat(chunks).toString("latin1");
    return {
      status: received[":status"] ?? 0,
      grpcStatus: grpcStatusOf({ ...received, ...trailers }, text),
      text: text + String({ ...received, ...trailers }["grpc-message"] ?? ""),
    };
  };

  return {
    send: (request) => (request.http2 ? send2(request) : send1(request)),
    [Symbol.dispose]() {
      agent.destroy();
      session?.destroy();
    },
  };
}

/** Finds the status in the headers, the trailers, or the end of a gRPC-Web body. */
function grpcStatusOf(headers: Readonly<Record<string, unknown>>, text: string): number | undefined {
  const given = headers["grpc-status"] ?? /^grpc-status: ?(\d+)\r$/im.exec(text)?.[1];
  return given === undefined ? undefined : Number(given);
}
