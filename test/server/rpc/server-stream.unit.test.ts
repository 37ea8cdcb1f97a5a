import { once } from "node:events";
import * as http from "node:http";
import * as http2 from "node:http2";
import { setImmediate as immediate } from "node:timers/promises";
import { create, toBinary } from "@bufbuild/protobuf";
import { Code, type ConnectRouter } from "@connectrpc/connect";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";

import { TailEventsRequestSchema, TailService } from "#gen/weir/v1/tail_pb.ts";

import { toConnectError } from "../../../server/rpc/errors.ts";
import { createToken, type RpcServer, startRpcServer } from "../../support/rpc-server.ts";

let server: RpcServer;
let token: string;
let wrongScopeToken: string;

beforeAll(async () => {
  server = await startRpcServer({ routes: (router) => routes(router, () => (finished += 1)), maxStreams: 2 });
  [token, wrongScopeToken] = [await createToken("events.read"), await createToken("events.write")];
});
afterAll(() => server[Symbol.asyncDispose]());

let finished = 0;

/** A stream whose behaviour is chosen by the request's filter. */
function routes(router: ConnectRouter, onFinished?: () => void): void {
  router.service(TailService, {
    async *tailEvents({ filter }, { requestHeader, responseHeader, signal, protocolName }) {
      try {
        if (filter === "rejected")
          throw toConnectError({ code: Code.OutOfRange, reason: "CURSOR_EXPIRED", message: "too old" });
        responseHeader.set("cache-control", "no-store");
        yield {
          message: { case: "opened", value: { cursor: `${protocolName} ${requestHeader.get("x-echo")}` } },
        };
        if (filter === "broken") throw new Error("a bug");
        if (filter === "large") yield { message: { case: "opened", value: { cursor: "x".repeat(100_000) } } };
        if (filter === "silent") await new Promise((resolve) => signal.addEventListener("abort", resolve));
        if (filter === "stuck") await new Promise(() => {});
        // The pause lets timers run, even if the reader never waits.
        for (; filter === "endless"; await immediate())
          yield { message: { case: "opened", value: { cursor: "x".repeat(60_000) } } };
      } finally {
        onFinished?.();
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

const open = ({ body = request("good"), headers, signal }: Call): Promise<Response> =>
  fetch(`${server.url}/weir.v1.TailService/TailEvents`, {
    method: "POST",
    headers: {
      "content-type": "application/connect+proto",
      authorization: `Bearer ${token}`,
      "x-echo": "this",
      ...headers,
    },
    body,
    signal: signal ?? null,
  });

/** Reads a stream to its end. `messages` counts those before the end-of-stream message. */
async function read(
  call: Call,
): Promise<{ status: number; messages: number; code: string | undefined; end: string }> {
  const response = await open(call);
  const frames: Buffer[] = [];
  for (let rest = Buffer.from(await response.arrayBuffer()); rest.length > 0;) {
    const length = 5 + rest.readUInt32BE(1);
    frames.push(rest.subarray(5, length));
    rest = rest.subarray(length);
  }
  const end = String(frames.pop());
  const { error } = JSON.parse(end) as { error?: { code: string } };
  return { status: response.status, messages: frames.length, code: error?.code, end };
}

const JSON_TYPE = { "content-type": "application/connect+json" };

describe("a server stream handles", () => {
  const timeout = (ms: string) => ({ "connect-timeout-ms": ms });
  const json = (text: Uint8Array | string): Call => ({ body: envelope(text), headers: JSON_TYPE });

  test.each<[string, Call, messages: number]>([
    ["a protobuf request", {}, 1],
    ["a JSON request", json('{"filter":"good"}'), 1],
    ["a large response message", { body: request("large") }, 2],
    ["a handler that returns at the deadline", { body: request("silent"), headers: timeout("250") }, 1],
  ])("%s", async (_, call, messages) => {
    expect(await read(call)).toEqual({ status: 200, messages, code: undefined, end: "{}" });
  });

  test.each<[string, Call, messages: number, code: string, reason: string]>([
    [
      "a rejection before the first message",
      { body: request("rejected") },
      0,
      "out_of_range",
      "CURSOR_EXPIRED",
    ],
    ["an unexpected error after it", { body: request("broken") }, 1, "internal", "INTERNAL"],
    ["a missing token", { headers: { authorization: "" } }, 0, "unauthenticated", "TOKEN_MISSING"],
    [
      "a token without the scope",
      { headers: { authorization: "wrong-scope" } },
      0,
      "permission_denied",
      "SCOPE_MISSING",
    ],
    ["JSON with an unknown field", json('{"more":1}'), 0, "invalid_argument", "INVALID_REQUEST"],
    [
      "JSON that is not UTF-8",
      json(Buffer.from('{"filter":"\xe9"}', "latin1")),
      0,
      "invalid_argument",
      "INVALID_REQUEST",
    ],
    ["invalid protobuf", { body: envelope("\xff\xff\xff") }, 0, "invalid_argument", "INVALID_REQUEST"],
    [
      "a handler that ignores the deadline",
      { body: request("stuck"), headers: timeout("250") },
      1,
      "deadline_exceeded",
      "DEADLINE_EXCEEDED",
    ],
    ["an invalid deadline", { headers: timeout("soon") }, 0, "invalid_argument", "INVALID_REQUEST"],
  ])("%s", async (_, call, messages, code, reason) => {
    const wrongScope = call.headers?.["authorization"] === "wrong-scope" && {
      authorization: `Bearer ${wrongScopeToken}`,
    };
    expect(await read({ ...call, headers: { ...call.headers, ...wrongScope } })).toEqual({
      status: 200,
      messages,
      code,
      end: expect.stringContaining(`"reason":"${reason}"`) as string,
    });
  });
});

describe("a server stream", () => {
  test("sends the headers that its handler sets", async () => {
    const response = await open({});
    expect(response.headers.get("content-type")).toBe("application/connect+proto");
    expect(response.headers.get("cache-control")).toBe("no-store");
    await response.arrayBuffer();
  });

  test.each([
    ["nothing", "unimplemented", Buffer.alloc(0)],
    ["half a message", "invalid_argument", envelope("abcdef").subarray(0, 8)],
    ["two messages", "unimplemented", Buffer.concat([request("good"), request("good")])],
    ["a message wrongly flagged as compressed", "internal", envelope("", 1)],
  ])(
    "is rejected if its request is %s, with the code %s that the protocol prescribes",
    async (_, code, body) => {
      expect(await read({ body })).toMatchObject({ code, end: expect.stringContaining("INVALID_REQUEST") });
    },
  );

  test.each([
    ["nothing", 12, Buffer.alloc(0)],
    ["two messages", 12, Buffer.concat([request("good"), request("good")])],
    ["a message wrongly flagged as compressed", 13, envelope("", 1)],
  ])("is rejected over gRPC-Web if its request is %s, with the status %i", async (_, status, body) => {
    const response = await open({ body, headers: { "content-type": "application/grpc-web" } });
    expect(await response.text()).toContain(`grpc-status: ${status}\r`);
  });

  test("says that grpc-web-text is not supported", async () => {
    const response = await open({ headers: { "content-type": "application/grpc-web-text" } });
    expect(response.status).toBe(415);
    expect(await response.text()).toContain("Use binary gRPC-Web");
  });

  test("holds a slot and releases it when the client disconnects", async () => {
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

  test("is cancelled, and logs no error, if a failed write is the first sign that its HTTP/1.1 client has gone", async () => {
    await using own = await startRpcServer({
      routes: (router) =>
        router.rpc(TailService.method.tailEvents, async function* () {
          call.socket!.resetAndDestroy();
          for (let sent = 0; sent < 1_000; sent += 1)
            yield { message: { case: "opened", value: { cursor: "x".repeat(100_000) } } };
        }),
    });
    const call = http.request(`${own.url}/weir.v1.TailService/TailEvents`, {
      method: "POST",
      headers: { "content-type": "application/connect+proto", authorization: `Bearer ${token}` },
    });

    await once(call.end(request("")), "error");

    await expect.poll(async () => (await own.telemetry.page()).body).toContain("TailService/TailEvents");
    expect(own.errors).toEqual([]);
    expect((await own.telemetry.page()).body).toContain('code="canceled"');
  });

  const STREAM_TYPES = ["application/connect+proto", "application/grpc+proto"];

  function openUnread(
    session: http2.ClientHttp2Session,
    type: string,
    bearer: string,
  ): http2.ClientHttp2Stream {
    const stream = session.request({
      ":method": "POST",
      ":path": "/weir.v1.TailService/TailEvents",
      "content-type": type,
      authorization: `Bearer ${bearer}`,
    });
    return stream.end(request("endless"));
  }

  describe("whose token expires", () => {
    let expiring: string;
    // The date stands still but timers run, so the token has a second left whenever a new server checks it.
    beforeAll(async () => {
      const seconds = Math.floor(Date.now() / 1_000);
      const leeway = 30;
      expiring = await createToken("events.read", { exp: seconds + 1 - leeway });
      const now = vi.spyOn(Date, "now").mockReturnValue(seconds * 1_000);
      return () => now.mockRestore();
    });

    test.concurrent("ends", async ({ expect }) => {
      await using own = await startRpcServer({ routes });
      const stream = await fetch(`${own.url}/weir.v1.TailService/TailEvents`, {
        method: "POST",
        headers: { "content-type": "application/connect+proto", authorization: `Bearer ${expiring}` },
        body: request("stuck"),
      });
      expect(await stream.text()).toContain('"code":"deadline_exceeded"');
    });

    test.concurrent.for(STREAM_TYPES)(
      "releases its slot and closes its handler, if its %s client reads nothing",
      async (type, { expect }) => {
        let closed = 0;
        await using own = await startRpcServer({ routes: (router) => routes(router, () => (closed += 1)) });
        const session = http2.connect(own.url);
        try {
          await once(openUnread(session, type, expiring), "response");
          await expect.poll(() => closed).toBe(1);
          expect(own.rpc.streams).toBe(0);
        } finally {
          session.destroy();
        }
      },
    );
  });

  test.concurrent.for(STREAM_TYPES)(
    "whose %s client reads nothing is reset, but only after its deadline",
    async (type, { expect }) => {
      // A finished response is reset after 4 × 100 ms without progress, long before this deadline.
      const listener = { headerTimeoutMs: 500, idleTimeoutMs: 100 };
      await using own = await startRpcServer({ routes, listener, deadlines: { maxStreamMs: 1_500 } });
      const session = http2.connect(own.url);
      try {
        const stream = openUnread(session, type, token);
        await once(stream, "close");
        expect(stream.rstCode).toBe(http2.constants.NGHTTP2_CANCEL);
        expect((await own.telemetry.page()).body).toContain('code="deadline_exceeded"');
      } finally {
        session.destroy();
      }
    },
  );

  test("ends with the reason when the server stops", async () => {
    const stream = await open({ body: request("stuck") });
    const reason = toConnectError({ code: Code.Unavailable, reason: "SHUTTING_DOWN", message: "it stops" });
    server.streamsEnd.abort(reason);
    expect(await stream.text()).toContain('"code":"unavailable","message":"it stops"');
  });
});
