import { once } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { createServer as createHttp2Server, type ServerHttp2Stream } from "node:http2";
import { type AddressInfo } from "node:net";
import { gzipSync } from "node:zlib";

import { create, type DescMessage, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { type CallOptions, Code, ConnectError, createClient } from "@connectrpc/connect";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";

import { ErrorInfoSchema } from "#gen/google/rpc/error_details_pb.ts";
import { IngestService } from "#gen/weir/v1/ingest_pb.ts";
import { ExportEventsResponseSchema, GetEventResponseSchema, SearchService } from "#gen/weir/v1/search_pb.ts";
import { TailEventsResponseSchema } from "#gen/weir/v1/tail_pb.ts";

import { createWeirClient, weirErrorOf } from "../../sdk/node.ts";
import { createFetchTransport } from "../../sdk/rpc/fetch-transport.ts";
import { createNodeTransport } from "../../sdk/rpc/node-transport.ts";
import { createTransport } from "../../sdk/rpc/transport.ts";
import { createWeirTailClient } from "../../sdk/tail.ts";

// How the SDK's transport maps raw HTTP responses, including those of proxies, to results and errors.

let server: Server;
let baseUrl: string;
let respond: (response: ServerResponse) => void;
beforeAll(async () => {
  server = createServer((request, response) => {
    void request.toArray().then(() => respond(response));
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  baseUrl = `http://127.0.0.1:${String((server.address() as AddressInfo).port)}/base`;
});
afterAll(() => {
  server.closeAllConnections();
  server.close();
});

type Kind = "unary" | "stream";

let createDefault = createFetchTransport;
const connect = (timeoutMs = 30_000) =>
  createTransport({ baseUrl, token: "token", timeoutMs }, createDefault);

/** Makes a call and reads the whole response. Returns its error, if it fails. */
async function errorOf(kind: Kind, options?: CallOptions): Promise<ConnectError | undefined> {
  const { getEvent, exportEvents } = createClient(SearchService, connect());
  try {
    if (kind === "unary") await getEvent({ name: "events/a:1" }, options);
    else for await (const _ of exportEvents({ filter: "type = t" }, options));
    return undefined;
  } catch (error) {
    if (!(error instanceof ConnectError)) throw error;
    return error;
  }
}

/** Makes a call and returns "completed", or the error code followed by the server's message, if it sent one. */
async function call(kind: Kind, options?: CallOptions): Promise<string> {
  const error = await errorOf(kind, options);
  if (error === undefined) return "completed";
  return error.isWireError ? `${Code[error.code]}: ${error.rawMessage}` : Code[error.code];
}

const bytes = <T extends DescMessage>(schema: T, init: MessageInitShape<T>): Uint8Array =>
  toBinary(schema, create(schema, init));
const EVENT = bytes(GetEventResponseSchema, { event: { name: "events/a:1" } });
const INFO = Buffer.from(bytes(ErrorInfoSchema, { reason: "EVENT_NOT_FOUND", domain: "weir" }));
const ERROR = {
  code: "not_found",
  message: "no such event",
  details: [{ type: ErrorInfoSchema.typeName, value: INFO.toString("base64url"), debug: { domain: "weir" } }],
};

function envelope(flags: number, content: Uint8Array | string): Buffer {
  const head = Buffer.of(flags, 0, 0, 0, 0);
  head.writeUInt32BE(Buffer.byteLength(content), 1);
  return Buffer.concat([head, Buffer.from(content)]);
}
const PAGE = envelope(0, bytes(ExportEventsResponseSchema, { nextPageToken: "next" }));
const END = envelope(2, '{"metadata": {"x-after": ["1", "2"]}}');

const reply =
  (status: number, type: string, body?: Uint8Array | string, headers: object = {}) =>
  (response: ServerResponse): void =>
    void response.writeHead(status, { "content-type": type, "x-before": "1", ...headers }).end(body);
const message = (body: Uint8Array, headers?: object) => reply(200, "application/proto", body, headers);
const stream = (...parts: Uint8Array[]) => reply(200, "application/connect+proto", Buffer.concat(parts));

describe.each([
  ["fetch", createFetchTransport],
  ["the transport of Node.js", createNodeTransport],
])("%s", (_name, transport) => {
  beforeAll(() => {
    createDefault = transport;
    return () => void (createDefault = createFetchTransport);
  });

  test.each<[what: string, Kind, typeof respond, end: string]>([
    ["a message", "unary", message(EVENT, { "trailer-x-after": "2" }), "completed"],
    ["an empty message", "unary", message(Buffer.of()), "completed"],
    ["a message in gzip", "unary", message(gzipSync(EVENT), { "content-encoding": "gzip" }), "completed"],
    ["an invalid message", "unary", message(Buffer.of(0xff)), "Internal"],
    ["an error", "unary", reply(404, "application/json", JSON.stringify(ERROR)), "NotFound: no such event"],
    [
      "an error with an unknown code",
      "unary",
      reply(503, "application/json", '{"code": "new"}'),
      "Unavailable: ",
    ],
    ["a proxy's error", "unary", reply(502, "text/html", "<html>"), "Unavailable"],
    ["an HTML page", "unary", reply(200, "text/html", "<html>"), "Unknown"],
    ["a redirect", "unary", reply(302, "text/html", "", { location: "/elsewhere" }), "Unknown"],
    ["a connection that is cut", "unary", (response) => void response.destroy(), "Unknown"],
    ["messages", "stream", stream(PAGE, PAGE, END), "completed"],
    ["no messages", "stream", stream(END), "completed"],
    [
      "a message, then an error",
      "stream",
      stream(PAGE, envelope(2, JSON.stringify({ error: ERROR }))),
      "NotFound: no such event",
    ],
    ["an invalid end-of-stream message", "stream", stream(PAGE, envelope(2, "<html>")), "Unknown"],
    ["a compressed message", "stream", stream(envelope(1, gzipSync("")), END), "Internal"],
    ["a stream without an end-of-stream message", "stream", stream(PAGE), "Unknown"],
    ["a proxy's error for a stream", "stream", reply(503, "text/html", "<html>"), "Unavailable"],
    [
      "a stream that is cut within a message",
      "stream",
      (response) => {
        response.writeHead(200, { "content-type": "application/connect+proto" });
        response.write(Buffer.concat([PAGE, PAGE.subarray(0, 7)]), () => response.destroy());
      },
      "Unknown",
    ],
    ["a stream that ends cleanly in mid-message", "stream", stream(PAGE, PAGE.subarray(0, 7)), "Unknown"],
    [
      "an INVALID_ARGUMENT at the end of a stream",
      "stream",
      stream(envelope(2, '{"error": {"code": "invalid_argument", "message": "bad filter"}}')),
      "InvalidArgument: bad filter",
    ],
  ])("handles %s", async (_, kind, responder, end) => {
    respond = responder;
    expect(await call(kind)).toBe(end);
  });

  test("sends binary protobuf with the token under the base URL's path, and returns headers and trailers", async () => {
    respond = message(EVENT, { "trailer-x-after": "2" });
    const received = once(server, "request") as Promise<[IncomingMessage]>;
    const seen: unknown[] = [];
    const { event } = await createClient(SearchService, connect()).getEvent(
      {},
      {
        headers: { "x-own": "1" },
        onHeader: (header) => seen.push(header.get("x-before")),
        onTrailer: (trailer) => seen.push(trailer.get("x-after")),
      },
    );
    expect([event?.name, ...seen]).toEqual(["events/a:1", "1", "2"]);
    const [{ method, url, headers }] = await received;
    expect([method, url]).toEqual(["POST", "/base/weir.v1.SearchService/GetEvent"]);
    expect(headers).toMatchObject({
      authorization: "Bearer token",
      "content-type": "application/proto",
      "connect-timeout-ms": "30000",
      "x-own": "1",
    });
  });

  test.each<[where: string, Kind, typeof respond]>([
    ["a unary response", "unary", reply(404, "application/json", JSON.stringify(ERROR))],
    ["the response to a stream request", "stream", reply(404, "application/json", JSON.stringify(ERROR))],
    ["the end of a stream", "stream", stream(PAGE, envelope(2, JSON.stringify({ error: ERROR })))],
  ])("keeps the details and metadata of an error in %s", async (_, kind, responder) => {
    respond = responder;
    const error = await errorOf(kind);
    expect(weirErrorOf(error)).toMatchObject({ code: Code.NotFound, reason: "EVENT_NOT_FOUND" });
    expect(error?.metadata.get("x-before")).toBe("1");
  });

  test.each([
    ["text/html", "<html>"],
    ["application/json", '{"message": "Too long"}'],
  ])("reports a proxy's HTTP 413 in %s as MESSAGE_TOO_LARGE", async (type, body) => {
    respond = reply(413, type, body);
    const error = weirErrorOf(await errorOf("unary"));
    expect(error).toMatchObject({ code: Code.ResourceExhausted, reason: "MESSAGE_TOO_LARGE" });
  });

  test.each<[what: string, Kind, options: () => CallOptions, end: string]>([
    ["its deadline", "unary", () => ({ timeoutMs: 50 }), "DeadlineExceeded"],
    ["its deadline within a stream", "stream", () => ({ timeoutMs: 50 }), "DeadlineExceeded"],
    ["its caller", "unary", () => ({ signal: AbortSignal.timeout(50) }), "Canceled"],
    ["its caller within a stream", "stream", () => ({ signal: AbortSignal.timeout(50) }), "Canceled"],
  ])("a call is ended by %s", async (_, kind, options, end) => {
    respond = (response) => {
      if (kind === "stream")
        response.writeHead(200, { "content-type": "application/connect+proto" }).write(PAGE);
    };
    expect(await call(kind, options())).toBe(end);
  });

  test.each([
    [30_000.5, "30001"],
    [2 ** 31, "2147483647"],
    [Infinity, undefined],
    [0, undefined],
  ])("a deadline of %d ms is sent as %s, and does not expire immediately", async (timeoutMs, sent) => {
    const deadlines: unknown[] = [];
    respond = (response) => {
      const { headers } = response.req;
      // A request that an earlier test abandoned may arrive only now.
      if (headers["x-own"] !== undefined) deadlines.push(headers["connect-timeout-ms"]);
      message(EVENT)(response);
    };
    expect(await call("unary", { timeoutMs, headers: { "x-own": "1" } })).toBe("completed");
    expect(deadlines).toEqual([sent]);
  });

  test("rejects a timeout of NaN, for a call and for the client", async () => {
    const { getEvent } = createClient(SearchService, connect());
    await expect(getEvent({}, { timeoutMs: Number.NaN })).rejects.toThrow(/^timeoutMs must be a number/);
    expect(() => connect(Number.NaN)).toThrow(TypeError);
  });

  test.each(["[]", "{}", "null", "<html>"])("uses the HTTP status if the error body is %s", async (body) => {
    respond = reply(401, "application/json", body);
    expect(await call("unary")).toBe("Unauthenticated");
  });

  test("cancelling a unary call closes its connection, so that the server stops waiting", async () => {
    const cancel = new AbortController();
    const closed = new Promise((resolve) => {
      respond = (response) => {
        response.on("close", resolve);
        cancel.abort();
      };
    });
    expect(await call("unary", { signal: cancel.signal })).toBe("Canceled");
    await closed;
  });
});

test("on Node.js, unary calls bypass fetch, except while a program has replaced it", async () => {
  // Only fetch sends this header.
  const modes: unknown[] = [];
  respond = (response) => {
    modes.push(response.req.headers["sec-fetch-mode"]);
    message(Buffer.of())(response);
  };
  const weir = createWeirClient({ baseUrl, token: "token" });
  await weir.search.getEvent({});
  {
    using stub = vi.spyOn(globalThis, "fetch");
    await weir.search.getEvent({});
    expect(stub).toHaveBeenCalledOnce();
  }
  await weir.deliveries.pullDeliveries({});
  expect(modes).toEqual([undefined, "cors", undefined]);
});

test("leaving the loop closes the stream", async () => {
  const closed = new Promise((resolve) => {
    respond = (response) => {
      response.writeHead(200, { "content-type": "application/connect+proto" }).write(PAGE);
      response.on("close", resolve);
    };
  });
  for await (const { nextPageToken } of createClient(SearchService, connect()).exportEvents({})) {
    expect(nextPageToken).toBe("next");
    break;
  }
  await closed;
});

test("a stream ends at its deadline, even if the user's fetch drops the signal", async () => {
  const closed = new Promise((resolve) => {
    respond = (response) => {
      response.writeHead(200, { "content-type": "application/connect+proto" }).write(PAGE);
      response.on("close", resolve);
    };
  });
  const weir = createWeirClient({
    baseUrl,
    token: "token",
    fetch: (url, init) => fetch(url, { ...init, signal: null }),
  });
  using timers = vi.spyOn(globalThis, "setTimeout");
  const pages = weir.search.exportEvents({}, { timeoutMs: 654_321 })[Symbol.asyncIterator]();
  await pages.next();
  const next = pages.next();
  // A short deadline could pass before the stream has begun.
  const [reachDeadline] = timers.mock.calls.find(([, ms]) => ms === 654_321)!;
  reachDeadline();
  await expect(next).rejects.toMatchObject({ code: Code.DeadlineExceeded });
  await closed;
});

test.each([2, 5, 7])("a tail reconnects if its response ends %d bytes into a frame", async (length) => {
  const events = [{ name: "events/a:1" }];
  const batch = envelope(
    0,
    bytes(TailEventsResponseSchema, { message: { case: "batch", value: { events } } }),
  );
  const responses = [stream(batch.subarray(0, length)), stream(batch, END)];
  respond = (response) => responses.shift()!(response);
  const lost: string[] = [];
  const tail = createWeirTailClient({ baseUrl, token: "token" }).tail({
    onLost: ({ message }) => void lost.push(message),
  });
  const iterator = tail[Symbol.asyncIterator]();
  expect((await iterator.next()).value).toMatchObject(events[0]!);
  await iterator.return?.();
  expect(lost).toEqual(["The stream ended unexpectedly."]);
});

test("without Node.js, a client-streaming method says what to use instead", async () => {
  const responses = createClient(IngestService, connect()).streamEvents((async function* () {})());
  await expect(responses[Symbol.asyncIterator]().next()).rejects.toMatchObject({
    code: Code.Unimplemented,
    rawMessage: "StreamEvents needs Node.js, and cannot use the option fetch. Use weir.publisher() instead.",
  });
});

test("a stream of events to a proxy without HTTP/2 says so", async () => {
  const responses = createWeirClient({ baseUrl, token: "token" }).ingest.streamEvents(
    (async function* () {})(),
  );
  await expect(responses[Symbol.asyncIterator]().next()).rejects.toMatchObject({
    code: Code.Unimplemented,
    rawMessage: expect.stringMatching(/^StreamEvents needs HTTP\/2\. /) as string,
  });
});

test.each<[what: string, cut: (stream: ServerHttp2Stream) => void]>([
  ["loses its connection", (stream) => stream.write(Buffer.alloc(2), () => stream.session?.destroy())],
  ["ends within a frame", (stream) => stream.end(Buffer.alloc(2))],
  ["ends between frames", (stream) => stream.end()],
])("a stream of events that %s is UNAVAILABLE, so that its caller retries", async (_, cut) => {
  await using proxy = createHttp2Server().listen(0, "127.0.0.1");
  proxy.on("stream", (stream: ServerHttp2Stream) => {
    stream.respond({ "content-type": "application/connect+proto" });
    const { session } = stream;
    cut(stream.resume().on("close", () => session?.close()));
  });
  await once(proxy, "listening");
  const url = `http://127.0.0.1:${String((proxy.address() as AddressInfo).port)}`;
  const responses = createWeirClient({ baseUrl: url, token: "token" }).ingest.streamEvents(
    (async function* () {})(),
  );
  await expect(responses[Symbol.asyncIterator]().next()).rejects.toMatchObject({ code: Code.Unavailable });
});
