import { once } from "node:events";
import * as http2 from "node:http2";
import { create, toBinary } from "@bufbuild/protobuf";
import { Code, type ConnectRouter } from "@connectrpc/connect";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { TailEventsRequestSchema, TailService } from "#gen/weir/v1/tail_pb.ts";

import { toConnectError } from "../../../server/rpc/errors.ts";
import { createToken, type RpcServer, startRpcServer } from "../../support/rpc-server.ts";

// What server/rpc/server-stream.ts answers itself, against what the RPC library answers to the same request: a
// connect-content-encoding, even `identity`, makes a call the library's.

let server: RpcServer;
let token: string;
let poorToken: string;

beforeAll(async () => {
  server = await startRpcServer({ routes, maxStreams: 2 });
  [token, poorToken] = [await createToken("events.read"), await createToken("events.write")];
});
afterAll(() => server[Symbol.asyncDispose]());

let finished = 0;

/** A stream that does what its filter says. */
function routes(router: ConnectRouter): void {
  router.service(TailService, {
    async *tailEvents({ filter }, { requestHeader, responseHeader, signal, protocolName }) {
      try {
        if (filter === "refused")
          throw toConnectError({ code: Code.OutOfRange, reason: "CURSOR_EXPIRED", message: "too old" });
        responseHeader.set("cache-control", "no-store");
        yield {
          message: { case: "opened", value: { cursor: `${protocolName} ${requestHeader.get("x-told")}` } },
        };
        if (filter === "broken") throw new Error("a fault of ours");
        if (filter === "large") yield { message: { case: "opened", value: { cursor: "x".repeat(100_000) } } };
        if (filter === "silent") await new Promise((resolve) => signal.addEventListener("abort", resolve));
        if (filter === "stuck") await new Promise(() => {});
        while (filter === "endless")
          yield { message: { case: "opened", value: { cursor: "x".repeat(60_000) } } };
      } finally {
        finished += 1;
      }
    },
  });
}

function envelope(message: Uint8Array | string, flags = 0): Uint8Array<ArrayBuffer> {
  const body = Buffer.from(message);
  const head = Buffer.alloc(5);
  head.writeUInt8(flags);
  head.writeUInt32BE(body.length, 1);
  return Buffer.concat([head, body]);
}
const request = (filter: string): Uint8Array<ArrayBuffer> =>
  envelope(toBinary(TailEventsRequestSchema, create(TailEventsRequestSchema, { filter })));

interface Call {
  readonly body?: Uint8Array<ArrayBuffer>;
  readonly headers?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal;
}

const open = ({ body = request("good"), headers, signal }: Call, byLibrary = false): Promise<Response> =>
  fetch(`${server.url}/weir.v1.TailService/TailEvents`, {
    method: "POST",
    headers: {
      "content-type": "application/connect+proto",
      authorization: `Bearer ${token}`,
      "x-told": "this",
      ...(byLibrary && { "connect-content-encoding": "identity" }),
      ...headers,
    },
    body,
    signal: signal ?? null,
  });

async function told(call: Call, byLibrary: boolean): Promise<object> {
  const response = await open(call, byLibrary);
  const { date: _, ...headers } = Object.fromEntries(response.headers);
  // An error of ours has an id of its own each time.
  const body = Buffer.from(await response.arrayBuffer())
    .toString("latin1")
    .replaceAll(/[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}/g, "<id>")
    .replaceAll(/"value":"[^"]*"/g, (value) => (value.length > 80 ? '"value":"…"' : value));
  return { status: response.status, headers, body };
}

const JSON_TYPE = { "content-type": "application/connect+json" };

describe("a plain stream is answered as the RPC library answers it:", () => {
  test.each<[string, Call]>([
    ["messages", {}],
    ["messages in JSON", { body: envelope('{"filter":"good"}'), headers: JSON_TYPE }],
    ["a large message", { body: request("large") }],
    ["a refusal before the first message", { body: request("refused") }],
    ["a fault of ours after it", { body: request("broken") }],
    ["no token", { headers: { authorization: "" } }],
    ["a token without the scope", { headers: { authorization: "poor" } }],
    ["JSON with an unknown field", { body: envelope('{"more":1}'), headers: JSON_TYPE }],
    [
      "JSON that is not UTF-8",
      { body: envelope(Buffer.from('{"filter":"\xe9"}', "latin1")), headers: JSON_TYPE },
    ],
    ["bytes that are no message", { body: envelope("\xff\xff\xff") }],
    [
      "a deadline that the handler heeds",
      { body: request("silent"), headers: { "connect-timeout-ms": "80" } },
    ],
    ["a deadline that it does not", { body: request("stuck"), headers: { "connect-timeout-ms": "80" } }],
    ["a deadline that is none", { headers: { "connect-timeout-ms": "soon" } }],
  ])("%s", async (_, call) => {
    const poor = call.headers?.["authorization"] === "poor" && { authorization: `Bearer ${poorToken}` };
    const mine = { ...call, headers: { ...call.headers, ...poor } };
    expect(await told(mine, false)).toEqual(await told(mine, true));
  });
});

describe("a plain stream", () => {
  test.each([
    ["nothing", Buffer.alloc(0)],
    ["half a message", envelope("abcdef").subarray(0, 8)],
    ["two messages", Buffer.concat([request("good"), request("good")])],
    ["a message that is said to be compressed", envelope("", 1)],
  ])("is refused where its request is %s", async (_, body) => {
    expect(await (await open({ body })).text()).toContain("INVALID_REQUEST");
  });

  test("has a place, which it gives back however it ends", async () => {
    const gone = [new AbortController(), new AbortController()];
    const before = finished;
    const streams = await Promise.all(
      gone.map(({ signal }, index) => open({ body: request(index === 0 ? "silent" : "endless"), signal })),
    );
    expect(server.rpc.streams).toBe(2);
    expect(await (await open({})).text()).toContain("STREAM_CAPACITY");
    gone.forEach((each) => each.abort());
    await expect.poll(() => server.rpc.streams).toBe(0);
    await expect.poll(() => finished - before).toBe(2);
    expect(streams.map(({ status }) => status)).toEqual([200, 200]);
    expect(await (await open({})).text()).toContain("connect this");
  });

  test.each([
    ["a plain one", false],
    ["the RPC library's", true],
  ])("ends when its token does: %s", async (_, byLibrary) => {
    // With the leeway of 30 s it counts for another second or two.
    const exp = Math.floor(Date.now() / 1_000) - 28;
    const headers = { authorization: `Bearer ${await createToken("events.read", { exp })}` };
    const stream = await open(
      { body: request("stuck"), headers, signal: AbortSignal.timeout(10_000) },
      byLibrary,
    );
    expect(await stream.text()).toContain('"code":"deadline_exceeded"');
  });

  test.each([
    ["a plain one", "application/connect+proto"],
    ["the RPC library's", "application/grpc+proto"],
  ])("is given up some time after its deadline where its client reads nothing: %s", async (_, type) => {
    const listener = { headerTimeoutMs: 500, idleTimeoutMs: 500 };
    await using own = await startRpcServer({ routes, listener, deadlines: { maxStreamMs: 1_500 } });
    const session = http2.connect(own.url);
    const startedAt = performance.now();
    try {
      const stream = session.request({
        ":method": "POST",
        ":path": "/weir.v1.TailService/TailEvents",
        "content-type": type,
        authorization: `Bearer ${token}`,
      });
      stream.end(request("endless"));
      await once(stream, "close");
      expect(stream.rstCode).toBe(http2.constants.NGHTTP2_CANCEL);
      // Not before its deadline, though it stood still for longer than an answer may that is over.
      expect(performance.now() - startedAt).toBeGreaterThan(1_500);
    } finally {
      session.destroy();
    }
  });

  test("ends with the reason where the server stops", async () => {
    const stream = await open({ body: request("stuck") });
    const reason = toConnectError({ code: Code.Unavailable, reason: "SHUTTING_DOWN", message: "it stops" });
    server.streamsEnd.abort(reason);
    expect(await stream.text()).toContain('"code":"unavailable","message":"it stops"');
  });
});
