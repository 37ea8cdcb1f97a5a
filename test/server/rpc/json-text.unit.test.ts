import { once } from "node:events";
import * as http2 from "node:http2";
import { gzipSync } from "node:zlib";
import { type ConnectRouter } from "@connectrpc/connect";
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";

import { IngestService } from "#gen/weir/v1/ingest_pb.ts";
import { SearchService } from "#gen/weir/v1/search_pb.ts";
import { TailService } from "#gen/weir/v1/tail_pb.ts";

import { createToken, type RpcServer, startRpcServer } from "../../support/rpc-server.ts";

// Every protocol rejects JSON that cannot be read exactly. Anything guessed or skipped would be acknowledged and lost.

let server: RpcServer;
let headers: Readonly<Record<string, string>>;
const seen: string[] = [];

beforeAll(async () => {
  server = await startRpcServer({ routes });
  headers = { authorization: `Bearer ${await createToken("events.write events.read")}` };
});
afterAll(() => server[Symbol.asyncDispose]());
beforeEach(() => void (seen.length = 0));

function routes(router: ConnectRouter): void {
  router.service(IngestService, {
    createEvent({ event }) {
      seen.push(event?.id ?? "");
      return {};
    },
    async *streamEvents(requests) {
      for await (const { event } of requests) seen.push(event?.id ?? "");
      yield {};
    },
  });
  router.service(TailService, {
    async *tailEvents({ filter }) {
      seen.push(filter);
      yield {};
    },
  });
  router.service(SearchService, {
    getEvent({ name }) {
      seen.push(name);
      return {};
    },
  });
}

const CREATE = "/weir.v1.IngestService/CreateEvent";
const STREAM = "/weir.v1.IngestService/StreamEvents";
const TAIL = "/weir.v1.TailService/TailEvents";
const GET = "/weir.v1.SearchService/GetEvent";

/** The headers, body and trailers of the response, over HTTP/2. */
async function send(head: http2.OutgoingHttpHeaders, body?: Uint8Array): Promise<string> {
  const session = http2.connect(server.url);
  try {
    const stream = session.request({ ...headers, ...head });
    let received = "";
    const note = (name: string, value: unknown): void => void (received += `${name}: ${String(value)}\n`);
    stream.on("trailers", (fields) => Object.entries(fields).forEach(([name, value]) => note(name, value)));
    const responded = once(stream, "response") as Promise<[http2.IncomingHttpHeaders]>;
    stream.end(body);
    for await (const chunk of stream) received += Buffer.from(chunk as Uint8Array).toString("latin1");
    Object.entries((await responded)[0]).forEach(([name, value]) => note(name, value));
    return received.replaceAll("%20", " ").replaceAll("%2C", ",").replaceAll("%22", '"');
  } finally {
    session.destroy();
  }
}

function frame(message: Uint8Array, flags = 0): Uint8Array {
  const head = Buffer.alloc(5);
  head[0] = flags;
  head.writeUInt32BE(message.length, 1);
  return Buffer.concat([head, message]);
}

type Transports = Readonly<
  Record<
    string,
    { type: string; path?: string; more?: Record<string, string>; wrap: (m: Buffer) => Uint8Array }
  >
>;

const TRANSPORTS: Transports = {
  "a Connect call on the fast path": { type: "application/json", wrap: (m) => m },
  "a Connect call served by connect-node": {
    type: "application/json",
    more: { "content-encoding": "identity" },
    wrap: (m) => m,
  },
  "a large Connect call": {
    type: "application/json",
    wrap: (m) => Buffer.concat([m, Buffer.alloc(400_000, " ")]),
  },
  "a Connect call in gzip": {
    type: "application/json",
    more: { "content-encoding": "gzip" },
    wrap: (m) => gzipSync(m),
  },
  "a Connect stream": { type: "application/connect+json", path: STREAM, wrap: (m) => frame(m) },
  "a Connect stream in gzip": {
    type: "application/connect+json",
    path: STREAM,
    more: { "connect-content-encoding": "gzip" },
    wrap: (m) => frame(gzipSync(m), 1),
  },
  gRPC: { type: "application/grpc+json", wrap: (m) => frame(m) },
  "gRPC in gzip": {
    type: "application/grpc+json",
    more: { "grpc-encoding": "gzip" },
    wrap: (m) => frame(gzipSync(m), 1),
  },
  "gRPC-Web": { type: "application/grpc-web+json", wrap: (m) => frame(m) },
};

describe.each(Object.entries(TRANSPORTS))("by %s", (_, { type, path = CREATE, more, wrap }) => {
  const call = async (text: string, to = path): Promise<string> => {
    const body = wrap(Buffer.from(text, "latin1"));
    const length = { "content-length": String(body.byteLength) };
    return await send({ ":method": "POST", ":path": to, "content-type": type, ...length, ...more }, body);
  };
  const rejected = /invalid_argument|grpc-status: ?3/;

  it("UTF-8 is accepted", async () => {
    expect(await call('{"event":{"id":"order-\xc3\xa9"}}')).not.toMatch(rejected);
    expect(seen).toEqual(["order-é"]);
  });

  it("invalid UTF-8 is rejected, not replaced", async () => {
    const received = await call('{"event":{"id":"order-\xe9"}}');
    expect(received).toMatch(rejected);
    expect(received).toContain("is not valid UTF-8");
    expect(seen).toEqual([]);
  });

  it("an unknown field is rejected by name", async () => {
    const received = await call('{"event":{"id":"a","texData":"lost"}}');
    expect(received).toMatch(rejected);
    expect(received).toContain("texData");
    expect(seen).toEqual([]);
  });

  it("a duplicate key is rejected by name, at any depth and however it is escaped", async () => {
    for (const text of [
      '{"event":{"id":"a"},"event":{"id":"b"}}',
      '{"event":{"id":"a","attributes":{"tenant":{"ceString":"a"},"t\\u0065nant":{"ceString":"b"}}}}',
    ]) {
      const received = await call(text);
      expect(received).toMatch(rejected);
      expect(received).toMatch(/has the duplicate key \W*(event|tenant)/);
    }
    expect(seen).toEqual([]);
  });

  it("an unknown enum name is rejected", async () => {
    // The requests of StreamEvents have no enum, so another stream takes its place.
    const [to, field] = path === STREAM ? [TAIL, "onLag"] : [path, "waitFor"];
    const received = await call(`{"${field}":"MISSPELT"}`, to);
    expect(received).toMatch(rejected);
    expect(received).toMatch(/enum.*MISSPELT/);
    expect(seen).toEqual([]);
  });
});

describe("by a Connect GET", () => {
  const get = async (query: string): Promise<string> => await send({ ":path": `${GET}?connect=v1&${query}` });
  const base64 = (bytes: Uint8Array): string => encodeURIComponent(Buffer.from(bytes).toString("base64"));

  it("UTF-8 is accepted", async () => {
    await get("encoding=json&message=%7B%22name%22%3A%22%C3%A9%22%7D");
    await get(`encoding=json&base64=1&message=${base64(Buffer.from('{"name":"é"}'))}`);
    expect(seen).toEqual(["é", "é"]);
  });

  it.each([
    ["percent-encoded", "encoding=json&message=%7B%22name%22%3A%22%E9%22%7D"],
    ["in base64", `encoding=json&base64=1&message=${base64(Buffer.from('{"name":"\xe9"}', "latin1"))}`],
    [
      "in gzip",
      `encoding=json&base64=1&compression=gzip&message=${base64(gzipSync(Buffer.from('"\xe9"', "latin1")))}`,
    ],
  ])("invalid UTF-8 is rejected: %s", async (_, query) => {
    expect(await get(query)).toContain("is not valid UTF-8");
    expect(seen).toEqual([]);
  });

  it("a duplicate key is rejected", async () => {
    const twice = encodeURIComponent('{"name":"a","name":"b"}');
    expect(await get(`encoding=json&message=${twice}`)).toContain("duplicate key");
    expect(seen).toEqual([]);
  });

  it("two different messages are rejected", async () => {
    expect(await get('encoding=json&message={"name":"a"}&message={"name":"b"}')).toContain(
      "more than one message",
    );
    expect(seen).toEqual([]);
  });

  it("a message with too many parts is rejected, however well it compresses", async () => {
    const many = gzipSync(Buffer.from(`{"name":[${"1,".repeat(200_000)}1]}`));
    expect(await get(`encoding=json&base64=1&compression=gzip&message=${base64(many)}`)).toContain(
      "TOO_LARGE",
    );
  });
});
