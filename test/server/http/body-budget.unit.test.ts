import { randomBytes } from "node:crypto";
import { once } from "node:events";
import * as http2 from "node:http2";
import * as net from "node:net";
import { brotliCompressSync, constants, gzipSync } from "node:zlib";
import { type ConnectRouter } from "@connectrpc/connect";
import { afterEach, expect, it } from "vitest";
import { Health } from "#gen/health/v1/health_pb.ts";
import { IngestService } from "#gen/weir/v1/ingest_pb.ts";
import { jsonResponse } from "../../../server/http/response.ts";
import { type HttpRoute } from "../../../server/http/http-routes.ts";
import { createToken, type RpcServer, startRpcServer } from "../../support/rpc-server.ts";

let stack = new AsyncDisposableStack();
afterEach(async () => {
  await stack.disposeAsync();
  stack = new AsyncDisposableStack();
});

const ROUTE: HttpRoute = {
  method: "POST",
  path: "/v1/events",
  scope: "events.write",
  maxBodyBytes: 1_000_000,
  handle: () => jsonResponse(200, {}),
};

function routes(router: ConnectRouter): void {
  router.service(IngestService, {
    createEvent: () => ({}),
    async *streamEvents(requests) {
      for await (const _ of requests) yield {};
    },
  });
  router.service(Health, { check: () => ({}) });
}

const LIMIT = 1_000_000;
const CREATE = "/weir.v1.IngestService/CreateEvent";

/** The five-byte prefix of a frame of this size. */
function frameHead(size: number, flags = 0): Buffer {
  const head = Buffer.alloc(5, flags);
  head.writeUInt32BE(size, 1);
  return head;
}

interface Transport {
  readonly path: string;
  readonly type: string;
  readonly isFramed?: boolean;
  /** The header that names the compression. Default: content-encoding. */
  readonly encoding?: string;
  readonly bytes?: number;
}

const TRANSPORTS: Readonly<Record<string, Transport>> = {
  HTTP: { path: "/v1/events", type: "application/cloudevents+json" },
  "a Connect call on the fast path": { path: CREATE, type: "application/proto", bytes: 240_000 },
  "a large Connect call": { path: CREATE, type: "application/proto" },
  gRPC: { path: CREATE, type: "application/grpc", isFramed: true, encoding: "grpc-encoding" },
  "gRPC-Web": { path: CREATE, type: "application/grpc-web", isFramed: true, encoding: "grpc-encoding" },
  "a stream": {
    path: "/weir.v1.IngestService/StreamEvents",
    type: "application/connect+proto",
    isFramed: true,
    encoding: "connect-content-encoding",
  },
};

interface OpenRequest {
  readonly socket: net.Socket;
  readonly stream: http2.ClientHttp2Stream;
  /** The headers, body and trailers of the response. */
  readonly received: Promise<string>;
}

/** Starts a request on its own connection. */
function begin(
  server: RpcServer,
  token: string,
  { path, type }: Transport,
  headers: http2.OutgoingHttpHeaders,
): OpenRequest {
  const socket = net.connect({ host: "127.0.0.1", port: server.port });
  const session = http2.connect(server.url, { createConnection: () => socket });
  stack.defer(() => session.destroy());
  session.on("error", () => undefined);
  const stream = session.request({
    ":method": "POST",
    ":path": path,
    "content-type": type,
    authorization: `Bearer ${token}`,
    ...headers,
  });
  stream.on("error", () => undefined);
  let received = "";
  stream.on("response", (each) => (received += JSON.stringify(each)));
  stream.on("trailers", (each) => (received += JSON.stringify(each)));
  stream.on("data", (chunk: Buffer) => (received += chunk.toString("latin1")));
  return { socket, stream, received: once(stream, "end").then(() => received.replaceAll("%20", " ")) };
}

/** Starts a request and withholds the last byte of its body. */
function beginUnfinished(server: RpcServer, token: string, transport: Transport, bytes: number): OpenRequest {
  const { isFramed = false } = transport;
  const begun = begin(server, token, transport, isFramed ? {} : { "content-length": String(bytes + 1) });
  if (isFramed) begun.stream.write(frameHead(bytes + 1));
  begun.stream.write(Buffer.alloc(bytes));
  return begun;
}

const brotli = (bytes: Buffer): Buffer =>
  brotliCompressSync(bytes, { params: { [constants.BROTLI_PARAM_QUALITY]: 1 } });

const REJECTION = "no memory left for request bodies";

it.each(Object.entries(TRANSPORTS))("unfinished bodies stay within the budget: %s", async (_, transport) => {
  const { type, bytes = 600_000 } = transport;
  const server = stack.use(
    await startRpcServer({ routes, httpRoutes: [ROUTE], bodyMemoryBytes: LIMIT, readLimitBytes: LIMIT }),
  );
  const token = await createToken("events.write");
  const capacity = Math.floor(LIMIT / (bytes + 5));
  const held = Array.from({ length: capacity }, () => beginUnfinished(server, token, transport, bytes));
  await expect.poll(() => server.bodies.reservedBytes).toBeGreaterThanOrEqual(capacity * bytes);
  const received = await beginUnfinished(server, token, transport, bytes).received;
  expect(received).toMatch(type.includes("grpc") ? /grpc-status"?: ?"?14/ : /"unavailable"/);
  expect(received).toContain(REJECTION);
  expect(server.bodies.reservedBytes).toBeLessThanOrEqual(LIMIT);
  for (const { stream } of held) stream.close(http2.constants.NGHTTP2_CANCEL);
  await expect.poll(() => server.bodies.reservedBytes).toBe(0);
  expect(server.errors).toEqual([]);
});

it.each(
  Object.entries(TRANSPORTS).flatMap(([name, transport]) => [
    [name, "gzip", transport, gzipSync] as const,
    [name, "br", transport, brotli] as const,
  ]),
)(
  "a body counts with its compressed and decompressed size together: %s in %s",
  async (_, coding, transport, compress) => {
    const server = stack.use(
      await startRpcServer({ routes, httpRoutes: [ROUTE], bodyMemoryBytes: LIMIT, readLimitBytes: LIMIT }),
    );
    const token = await createToken("events.write");
    const send = (inflated: Buffer): Promise<string> => {
      const message = compress(inflated);
      const header = transport.encoding ?? "content-encoding";
      const { stream, received } = begin(server, token, transport, { [header]: coding });
      if (transport.isFramed === true) stream.write(frameHead(message.length, 1));
      stream.end(message);
      return received;
    };
    const zeros = Buffer.alloc(450_000);
    // About 450 kB compressed and 900 kB decompressed.
    expect(await send(Buffer.concat([randomBytes(450_000), zeros]))).toContain(REJECTION);
    await expect.poll(() => server.bodies.reservedBytes).toBe(0);
    expect(await send(Buffer.concat([zeros, zeros]))).not.toContain(REJECTION);
    await expect.poll(() => server.bodies.reservedBytes).toBe(0);
    expect(server.errors).toEqual([]);
  },
);

it.each(Object.entries(TRANSPORTS))(
  "an HTTP/2 client that disconnects mid-body releases its memory before the deadline: %s",
  async (_, transport) => {
    const { bytes = 600_000 } = transport;
    const server = stack.use(await startRpcServer({ routes, httpRoutes: [ROUTE], readLimitBytes: LIMIT }));
    const { socket } = beginUnfinished(server, await createToken("events.write"), transport, bytes);
    await expect.poll(() => server.bodies.reservedBytes).toBeGreaterThanOrEqual(bytes);
    // What TCP does when a process exits: no GOAWAY, no reset.
    socket.end();
    await expect.poll(() => server.bodies.reservedBytes).toBe(0);
    expect(server.errors).toEqual([]);
  },
);

async function post(server: RpcServer, path: string, body: string): Promise<number> {
  const headers = {
    "content-type": "application/json",
    authorization: `Bearer ${await createToken("events.write")}`,
  };
  return (await fetch(server.url + path, { method: "POST", headers, body })).status;
}

it("anonymous callers cannot use up the budget of authenticated ones", async () => {
  const server = stack.use(await startRpcServer({ routes, bodyMemoryBytes: 10_000 }));
  for (let count = 0; count < 20; count += 1) {
    const socket = net.connect({ host: "127.0.0.1", port: server.port });
    stack.defer(() => void socket.destroy());
    socket.on("error", () => undefined);
    socket.write(
      `POST /grpc.health.v1.Health/Check HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: 1000\r\n\r\n${"x".repeat(900)}`,
    );
    if (count === 19) await once(socket, "data");
  }
  expect(server.bodies.reservedBytes).toBe(0);
  expect(await post(server, "/grpc.health.v1.Health/Check", " ".repeat(500))).toBe(503);
  expect(await post(server, CREATE, `{}${" ".repeat(9_000)}`)).toBe(200);
});

it.each([
  ["by RPC", "application/json", Buffer.from(JSON.stringify({ service: "a".repeat(70_000) })), {}],
  [
    "inflated",
    "application/json",
    brotliCompressSync(JSON.stringify({ service: "a".repeat(900_000) })),
    { "content-encoding": "br" },
  ],
])("anonymous callers may only send small messages: %s", async (_, type, body, headers) => {
  const server = stack.use(await startRpcServer({ routes }));
  const path = "/grpc.health.v1.Health/Check";
  const send = await fetch(server.url + path, {
    method: "POST",
    headers: { "content-type": type, ...headers },
    body,
  });
  expect(await send.json()).toMatchObject({
    code: "resource_exhausted",
    message: expect.stringContaining("65536 bytes") as string,
  });
});
