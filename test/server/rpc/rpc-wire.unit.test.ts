import { once } from "node:events";
import * as http2 from "node:http2";
import * as net from "node:net";
import { brotliCompressSync, gzipSync } from "node:zlib";
import { create, toBinary } from "@bufbuild/protobuf";
import { type ConnectRouter } from "@connectrpc/connect";
import { afterEach, describe, expect, it } from "vitest";
import { IngestService, ValidateEventRequestSchema } from "#gen/weir/v1/ingest_pb.ts";
import { SearchService } from "#gen/weir/v1/search_pb.ts";
import { addReflection } from "../../../server/rpc/reflection.ts";
import {
  createToken,
  type RpcServer,
  type RpcServerOptions,
  startRpcServer,
} from "../../support/rpc-server.ts";

let stack = new AsyncDisposableStack();
afterEach(async () => {
  await stack.disposeAsync();
  stack = new AsyncDisposableStack();
});

async function start(options: RpcServerOptions): Promise<RpcServer> {
  return stack.use(await startRpcServer(options));
}

async function authorization(
  scope = "events.write events.read",
): Promise<{ headers: { authorization: string } }> {
  return { headers: { authorization: `Bearer ${await createToken(scope)}` } };
}

const validate = { validateEvent: () => ({ valid: true }) };

interface Sent {
  readonly body?: string | Uint8Array<ArrayBuffer>;
  readonly headers?: Readonly<Record<string, string>>;
}

describe("the wire protocol", () => {
  const path = "/weir.v1.IngestService/ValidateEvent";
  const routes = (router: ConnectRouter): ConnectRouter => router.service(IngestService, validate);

  async function post(url: string, init: Sent): Promise<Response> {
    const { headers } = await authorization();
    const body = init.body ?? "{}";
    return fetch(url + path, {
      method: "POST",
      body,
      headers: { "content-type": "application/json", ...headers, ...init.headers },
    });
  }

  it("rejects a gzip bomb", async () => {
    const { url } = await start({ routes, readLimitBytes: 100_000 });
    const bomb = gzipSync(Buffer.alloc(50_000_000, 0x20));
    expect(bomb.length).toBeLessThan(100_000);
    const response = await post(url, { body: bomb, headers: { "content-encoding": "gzip" } });
    expect(response.status).toBe(429);
    expect(await response.json()).toMatchObject({
      code: "resource_exhausted",
      details: [{ debug: { reason: "MESSAGE_TOO_LARGE", domain: "weir" } }],
    });
  });

  it("accepts compressed requests and responds in gzip or br", async () => {
    const { url } = await start({
      routes: (router) =>
        router.service(IngestService, {
          validateEvent: () => ({ valid: false, violations: [{ description: "x".repeat(20_000) }] }),
        }),
    });
    for (const coding of ["gzip", "br"]) {
      const response = await post(url, {
        body: gzipSync("{}"),
        headers: { "content-encoding": "gzip", "accept-encoding": coding },
      });
      expect(response.headers.get("content-encoding")).toBe(coding);
      expect(await response.json()).toMatchObject({ violations: [{}] });
    }
  });

  it.each<[name: string, init: Sent, status: number, reason: string]>([
    ["invalid JSON", { body: "{" }, 400, "INVALID_REQUEST"],
    ["a field of the wrong type", { body: '{"event":[]}' }, 400, "INVALID_REQUEST"],
    [
      "invalid protobuf",
      { body: "\xff", headers: { "content-type": "application/proto" } },
      400,
      "INVALID_REQUEST",
    ],
    [
      "truncated gzip",
      { body: gzipSync("{}").subarray(0, 15), headers: { "content-encoding": "gzip" } },
      400,
      "INVALID_REQUEST",
    ],
    [
      "br with trailing bytes",
      {
        body: Buffer.concat([brotliCompressSync("{}"), Buffer.from("more")]),
        headers: { "content-encoding": "br" },
      },
      400,
      "INVALID_REQUEST",
    ],
    ["an unknown encoding", { headers: { "content-encoding": "zstd" } }, 501, "UNIMPLEMENTED"],
    [
      "an encoding that does not match the body",
      { headers: { "content-encoding": "gzip" } },
      400,
      "INVALID_REQUEST",
    ],
    ["an invalid timeout", { headers: { "connect-timeout-ms": "soon" } }, 400, "INVALID_REQUEST"],
    [
      "a content type that is not RPC",
      { headers: { "content-type": "text/xml" } },
      415,
      "UNSUPPORTED_MEDIA_TYPE",
    ],
  ])("rejects %s with a reason", async (_, init, status, reason) => {
    const { url, errors } = await start({ routes });
    const response = await post(url, init);
    expect(await response.json()).toMatchObject({
      details: [{ type: "google.rpc.ErrorInfo", debug: { reason } }],
    });
    expect(response.status).toBe(status);
    expect(errors).toEqual([]);
  });

  it.each([
    ["AggregateEvents", "application/json", "Call it with an SDK or buf curl"],
    ["SearchEvents", "application/connect+json", "Use application/json"],
  ])("tells a caller of %s what to send instead of %s", async (method, contentType, advice) => {
    const { url } = await start({ routes: (router) => void router.service(SearchService, {}) });
    const { headers } = await authorization();
    const response = await fetch(`${url}/weir.v1.SearchService/${method}`, {
      method: "POST",
      headers: { ...headers, "content-type": contentType },
      body: "{}",
    });
    expect(response.status).toBe(415);
    expect(await response.json()).toMatchObject({ message: expect.stringContaining(advice) });
  });

  it.each([
    ["/weir.v1.IngestService/ValidateEvent", "\x00\x00\x00\x00\x01\xff", "3"],
    ["/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", "\x00\x00\x00\x00\x01\xff", "3"],
    ["/weir.v1.IngestService/ValidateEvent", "\x01\x00\x00\x00\x01\xff", "13"],
    ["/weir.v1.IngestService/ValidateEvent", "\x00\x7f\xff\xff\xff", "8"],
    ["/weir.v1.IngestService/ValidateEvent", "", "12"],
  ])(
    "reports an invalid gRPC request to %s (%j) with the status %s, and logs no error",
    async (method, bytes, status) => {
      const { url, errors } = await start({
        routes(router) {
          routes(router);
          addReflection(router);
        },
      });
      const { headers } = await authorization();
      const session = http2.connect(url);
      stack.defer(() => session.destroy());
      const head = {
        ":method": "POST",
        ":path": method,
        "content-type": "application/grpc+proto",
        te: "trailers",
      };
      const stream = session.request({ ...head, ...headers });
      stream.resume();
      stream.end(Buffer.from(bytes, "latin1"));
      const [trailers] = (await once(stream, "trailers")) as [http2.IncomingHttpHeaders];
      expect(trailers["grpc-status"]).toBe(status);
      expect(trailers["grpc-status-details-bin"]).toBeDefined();
      expect(errors).toEqual([]);
    },
  );

  it("verifies the token before the body arrives", async () => {
    const { port } = await start({ routes });
    const socket = net.connect({ host: "127.0.0.1", port });
    stack.defer(() => void socket.destroy());
    socket.write(
      `POST ${path} HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nAuthorization: Bearer a.b.c\r\nContent-Length: 1000000\r\n\r\n{`,
    );
    const [received] = (await once(socket, "data")) as [Buffer];
    expect(received.toString()).toMatch(/^HTTP\/1\.1 401 /);
    await once(socket, "close");
  });

  it("verifies the token before the body is decompressed or parsed", async () => {
    const { url } = await start({ routes });
    const headers = { authorization: "Bearer a.b.c", "content-encoding": "gzip" };
    const response = await post(url, { body: "neither gzip nor JSON", headers });
    expect(response.status).toBe(401);
  });

  it("responds to a client that sends a large body before it reads", async () => {
    const { port } = await start({ routes });
    const socket = net.connect({ host: "127.0.0.1", port });
    stack.defer(() => void socket.destroy());
    const size = 200_000;
    socket.write(
      `POST ${path} HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: ${size}\r\n\r\n`,
    );
    await new Promise<void>((resolve) => socket.write(Buffer.alloc(size, 0x20), () => resolve()));
    const [received] = (await once(socket, "data")) as [Buffer];
    expect(received.toString()).toMatch(/^HTTP\/1\.1 401 /);
    expect(received.toString()).not.toMatch(/connection: close/i);
  });

  it("enforces the deadline over HTTP/1.1 if the body never arrives", async () => {
    const { port } = await start({ routes, deadlines: { defaultMs: 200 } });
    const { headers } = await authorization();
    const socket = net.connect({ host: "127.0.0.1", port });
    stack.defer(() => void socket.destroy());
    socket.write(
      `POST ${path} HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nAuthorization: ${headers.authorization}\r\nContent-Length: 100\r\n\r\n{`,
    );
    const [received] = (await once(socket, "data")) as [Buffer];
    expect(received.toString()).toMatch(/^HTTP\/1\.1 504 /);
    expect(received.toString()).toMatch(/DEADLINE_EXCEEDED/);
  });

  it("enforces the deadline over HTTP/2 if the body never arrives", async () => {
    const { url } = await start({ routes, deadlines: { defaultMs: 200 } });
    const { headers } = await authorization();
    const session = http2.connect(url);
    stack.defer(() => session.destroy());
    const head = {
      ":method": "POST",
      ":path": path,
      "content-type": "application/grpc+proto",
      te: "trailers",
    };
    const stream = session.request({ ...head, ...headers });
    stream.resume();
    const [trailers] = (await once(stream, "trailers")) as [http2.IncomingHttpHeaders];
    expect(trailers["grpc-status"]).toBe("4");
  });

  it("serves GET only for methods without side effects", async () => {
    const { url } = await start({
      routes(router) {
        const write = (): never => expect.fail("written by GET");
        router.service(IngestService, { ...validate, createEvent: write, batchCreateEvents: write });
        router.service(SearchService, { getEvent: ({ name }) => ({ event: { name } }) });
      },
    });
    const options = await authorization();
    const query = `?connect=v1&encoding=json&message=${encodeURIComponent('{"name":"x"}')}`;
    const read = await fetch(`${url}/weir.v1.SearchService/GetEvent${query}`, options);
    expect(await read.json()).toEqual({ event: { name: "x" } });
    const open = await fetch(`${url}/weir.v1.SearchService/GetEvent${query}`);
    expect(open.status).toBe(401);
    for (const method of ["CreateEvent", "BatchCreateEvents"]) {
      const path = `/weir.v1.IngestService/${method}?connect=v1&encoding=json&message={}`;
      const write = await fetch(`${url}${path}`, options);
      expect(write.status).toBe(405);
      expect(write.headers.get("allow")).toBe("POST");
      expect(await write.json()).toMatchObject({ details: [{ debug: { reason: "METHOD_NOT_ALLOWED" } }] });
    }
  });

  it("explains that bidirectional streams need HTTP/2", async () => {
    const { url } = await start({ routes: addReflection });
    const response = await fetch(`${url}/grpc.reflection.v1.ServerReflection/ServerReflectionInfo`, {
      method: "POST",
      headers: { "content-type": "application/connect+json" },
      body: "",
    });
    expect(response.status).toBe(505);
    expect(await response.json()).toMatchObject({
      message: "This method uses bidirectional streaming, which needs HTTP/2.",
    });
  });

  it.each([
    "GET /weir.v1.SearchService/GetEvent HTTP/1.1\r\nHost: [\r\n\r\n",
    "GET //weir.v1.SearchService/GetEvent HTTP/1.1\r\nHost: x\r\n\r\n",
    "GET http://[/ HTTP/1.1\r\nHost: x\r\n\r\n",
    "OPTIONS * HTTP/1.1\r\nHost: x\r\n\r\n",
  ])("survives the request %j", async (request) => {
    const { url, port, errors } = await start({ routes: (router) => router.service(SearchService, {}) });
    const socket = net.connect({ host: "127.0.0.1", port });
    stack.defer(() => void socket.destroy());
    socket.write(request);
    const [received] = (await once(socket, "data")) as [Buffer];
    expect(received.toString()).toMatch(/^HTTP\/1\.1 40[04] /);
    expect((await fetch(`${url}/`)).status).toBe(404);
    expect(errors).toEqual([]);
  });

  it.each([
    ["serves HTTP/1.0 without a Host", "HTTP/1.0", /^HTTP\/1\.1 200 /],
    ["rejects an invalid Host", "HTTP/1.1\r\nHost: [", /^HTTP\/1\.1 400 .*needs a valid Host/s],
  ])("%s", async (_, version, expected) => {
    const { port } = await start({
      routes: (router) => router.service(SearchService, { getEvent: () => ({}) }),
    });
    const { headers } = await authorization();
    const socket = net.connect({ host: "127.0.0.1", port });
    stack.defer(() => void socket.destroy());
    socket.write(
      `POST /weir.v1.SearchService/GetEvent ${version}\r\nAuthorization: ${headers.authorization}\r\n` +
        "Connection: close\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{}",
    );
    expect(Buffer.concat(await socket.toArray()).toString()).toMatch(expected);
  });

  it("supports protobuf over Connect", async () => {
    const { url } = await start({ routes });
    const body = toBinary(ValidateEventRequestSchema, create(ValidateEventRequestSchema, {}));
    const response = await post(url, {
      body: new Uint8Array(body),
      headers: { "content-type": "application/proto" },
    });
    expect([...new Uint8Array(await response.arrayBuffer())]).toEqual([8, 1]);
  });
});
