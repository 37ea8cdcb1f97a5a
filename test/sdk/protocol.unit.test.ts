import { once } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { type AddressInfo } from "node:net";
import { gzipSync } from "node:zlib";

import { create, type DescMessage, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import {
  type CallOptions,
  Code,
  ConnectError,
  createClient,
  type Interceptor,
  type Transport,
} from "@connectrpc/connect";
import { createConnectTransport as createTheirs } from "@connectrpc/connect-web";
import { afterAll, beforeAll, expect, test } from "vitest";

import { ErrorInfoSchema } from "#gen/google/rpc/error_details_pb.ts";
import { IngestService } from "#gen/weir/v1/ingest_pb.ts";
import { ExportEventsResponseSchema, GetEventResponseSchema, SearchService } from "#gen/weir/v1/search_pb.ts";

import { type ConnectTransportOptions, createConnectTransport } from "../../sdk/connect-transport.ts";

let server: Server;
let baseUrl: string;
let respond: (response: ServerResponse) => void;
let requests: unknown[] = [];
beforeAll(async () => {
  server = createServer((request, response) => {
    void request.toArray().then((chunks: Buffer[]) => {
      requests.push([request.method, request.url, request.headers, Buffer.concat(chunks)]);
      response.sendDate = false;
      respond(response);
    });
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  baseUrl = `http://127.0.0.1:${String((server.address() as AddressInfo).port)}/base`;
});
afterAll(() => {
  server.closeAllConnections();
  server.close();
});

type Kind = "unary" | "stream";

/** What a caller, an interceptor around its call, and the server see of a call; last how it ended. */
async function call(
  transportOf: (options: ConnectTransportOptions) => Transport,
  kind: Kind,
  options?: CallOptions,
): Promise<unknown[]> {
  requests = [];
  const seen: unknown[] = [];
  const interceptor: Interceptor = (next) => async (request) => {
    request.header.set("authorization", "Bearer token");
    seen.push([request.method.name, request.url, request.requestMethod, request.stream]);
    const response = await next(request);
    seen.push([response.stream, response.method.name, response.service.typeName]);
    return response;
  };
  const transport = transportOf({ baseUrl, interceptors: [interceptor], defaultTimeoutMs: 5_000 });
  const { getEvent, exportEvents } = createClient(SearchService, transport);
  const withHeaders: CallOptions = {
    headers: { "x-own": "1" },
    onHeader: (header) => seen.push(["header", ...header]),
    onTrailer: (trailer) => seen.push(["trailer", ...trailer]),
    ...options,
  };
  try {
    if (kind === "unary") seen.push(await getEvent({ name: "events/a:1" }, withHeaders));
    else for await (const page of exportEvents({ filter: "type = t" }, withHeaders)) seen.push(page);
    seen.push("completed");
  } catch (error) {
    if (!(error instanceof ConnectError)) throw error;
    const { code, details, metadata, isWireError, rawMessage } = error;
    seen.push(
      { details, metadata: [...metadata] },
      isWireError ? `${Code[code]}: ${rawMessage}` : Code[code],
    );
  }
  return [...requests, ...seen];
}

const connectWebTransport = (options: ConnectTransportOptions): Transport =>
  createTheirs({ ...options, useBinaryFormat: true });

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

const answer =
  (status: number, type: string, body?: Uint8Array | string, headers: object = {}) =>
  (response: ServerResponse): void =>
    void response.writeHead(status, { "content-type": type, "x-before": "1", ...headers }).end(body);
const message = (body: Uint8Array, headers?: object) => answer(200, "application/proto", body, headers);
const stream = (...parts: Uint8Array[]) => answer(200, "application/connect+proto", Buffer.concat(parts));

test.each<[what: string, Kind, typeof respond, end: string]>([
  ["a message", "unary", message(EVENT, { "trailer-x-after": "2" }), "completed"],
  ["an empty message", "unary", message(Buffer.of()), "completed"],
  ["a message in gzip", "unary", message(gzipSync(EVENT), { "content-encoding": "gzip" }), "completed"],
  ["bytes that are no message", "unary", message(Buffer.of(0xff)), "Internal"],
  ["an error", "unary", answer(404, "application/json", JSON.stringify(ERROR)), "NotFound: no such event"],
  [
    "an error of an unknown code",
    "unary",
    answer(503, "application/json", '{"code": "new"}'),
    "Unavailable: ",
  ],
  ["a proxy's error", "unary", answer(502, "text/html", "<html>"), "Unavailable"],
  ["another's page", "unary", answer(200, "text/html", "<html>"), "Unknown"],
  ["a redirect", "unary", answer(302, "text/html", "", { location: "/elsewhere" }), "Unknown"],
  ["a connection that is cut", "unary", (response) => void response.destroy(), "Unknown"],
  ["messages", "stream", stream(PAGE, PAGE, END), "completed"],
  ["no messages", "stream", stream(END), "completed"],
  [
    "a message, then an error",
    "stream",
    stream(PAGE, envelope(2, JSON.stringify({ error: ERROR }))),
    "NotFound: no such event",
  ],
  ["an end that cannot be read", "stream", stream(PAGE, envelope(2, "<html>")), "Unknown"],
  ["a compressed message", "stream", stream(envelope(1, gzipSync("")), END), "Internal"],
  ["a stream without its end", "stream", stream(PAGE), "Unknown"],
  ["a proxy's error for a stream", "stream", answer(503, "text/html", "<html>"), "Unavailable"],
  [
    "a stream that is cut within a message",
    "stream",
    (response) => {
      response.writeHead(200, { "content-type": "application/connect+proto" });
      response.write(Buffer.concat([PAGE, PAGE.subarray(0, 7)]), () => response.destroy());
    },
    "Unknown",
  ],
])("answers as connect-web does to %s", async (_, kind, answered, end) => {
  respond = answered;
  const ours = await call(createConnectTransport, kind);
  expect(ours.at(-1)).toBe(end);
  expect(ours).toEqual(await call(connectWebTransport, kind));
});

test.each<[what: string, Kind, options: () => CallOptions, end: string]>([
  ["its deadline", "unary", () => ({ timeoutMs: 50 }), "DeadlineExceeded"],
  ["its deadline within a stream", "stream", () => ({ timeoutMs: 50 }), "DeadlineExceeded"],
  ["its caller", "unary", () => ({ signal: AbortSignal.timeout(50) }), "Canceled"],
  ["its caller within a stream", "stream", () => ({ signal: AbortSignal.timeout(50) }), "Canceled"],
])("a call is ended by %s, as with connect-web", async (_, kind, options, end) => {
  respond = (response) => {
    if (kind === "stream")
      response.writeHead(200, { "content-type": "application/connect+proto" }).write(PAGE);
  };
  // How far it comes before is chance.
  expect((await call(createConnectTransport, kind, options())).at(-1)).toBe(end);
  expect((await call(connectWebTransport, kind, options())).at(-1)).toBe(end);
});

test.each([
  [1_500.5, "1501"],
  [2 ** 31, "2147483647"],
  [Infinity, undefined],
  [0, undefined],
])("a deadline of %d ms is sent as %s, and does not pass at once", async (timeoutMs, sent) => {
  const deadlines: unknown[] = [];
  server.once("request", ({ headers }: IncomingMessage) => deadlines.push(headers["connect-timeout-ms"]));
  respond = message(EVENT);
  expect((await call(createConnectTransport, "unary", { timeoutMs })).at(-1)).toBe("completed");
  expect(deadlines).toEqual([sent]);
});

test("a deadline that is no number is refused, for a call and for all", async () => {
  const options = { baseUrl, interceptors: [], defaultTimeoutMs: 5_000 };
  const { getEvent } = createClient(SearchService, createConnectTransport(options));
  await expect(getEvent({}, { timeoutMs: Number.NaN })).rejects.toThrow(/^timeoutMs must be a number/);
  expect(() => createConnectTransport({ ...options, defaultTimeoutMs: Number.NaN })).toThrow(TypeError);
});

test.each(["[]", "{}", "null", "<html>"])(
  "an error of another server, %s, is told by its status",
  async (body) => {
    respond = answer(401, "application/json", body);
    expect((await call(createConnectTransport, "unary")).at(-1)).toBe("Unauthenticated");
  },
);

test("a stream that is left is closed", async () => {
  const closed = new Promise((resolve) => {
    respond = (response) => {
      response.writeHead(200, { "content-type": "application/connect+proto" }).write(PAGE);
      response.on("close", resolve);
    };
  });
  const transport = createConnectTransport({ baseUrl, interceptors: [], defaultTimeoutMs: 5_000 });
  for await (const { nextPageToken } of createClient(SearchService, transport).exportEvents({})) {
    expect(nextPageToken).toBe("next");
    break;
  }
  await closed;
});

test("a method that takes a stream is refused by name", async () => {
  const transport = createConnectTransport({ baseUrl, interceptors: [], defaultTimeoutMs: 5_000 });
  const answers = createClient(IngestService, transport).streamEvents((async function* () {})());
  await expect(answers[Symbol.asyncIterator]().next()).rejects.toMatchObject({
    code: Code.Unimplemented,
    rawMessage: "fetch cannot send the stream that StreamEvents takes",
  });
});
