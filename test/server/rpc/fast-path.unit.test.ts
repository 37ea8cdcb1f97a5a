import { create, fromBinary, toBinary, toJsonString } from "@bufbuild/protobuf";
import { Code, type ConnectRouter } from "@connectrpc/connect";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { CloudEventSchema } from "#gen/io/cloudevents/v1/cloudevents_pb.ts";
import {
  CreateEventRequestSchema,
  CreateEventResponseSchema,
  IngestService,
  ValidateEventResponseSchema,
} from "#gen/weir/v1/ingest_pb.ts";

import { callerOf } from "../../../server/auth/auth.ts";
import { failureOf, toConnectError } from "../../../server/rpc/errors.ts";
import { createToken, type RpcServer, startRpcServer } from "../../support/rpc-server.ts";

// Sends each request twice and compares the responses. Any content-encoding, even `identity`, bypasses the fast path.

let server: RpcServer;
let token: string;
let wrongScopeToken: string;

beforeAll(async () => {
  server = await startRpcServer({ routes });
  [token, wrongScopeToken] = [await createToken("events.write"), await createToken("events.read")];
});
afterAll(() => server[Symbol.asyncDispose]());

/** Handlers that echo their context, or fail in the way that the event's id selects. */
function routes(router: ConnectRouter): void {
  router.service(IngestService, {
    async createEvent({ event }, { requestHeader, values, requestMethod, url, protocolName, signal }) {
      switch (event?.id ?? "") {
        case "rejected":
          throw toConnectError({
            ...failureOf([{ field: "time", reason: "TIME_OUT_OF_WINDOW", description: "is too old" }]),
            retryAfterMs: 2_000,
          });
        case "broken":
          throw new Error("an unexpected error");
        case "slow":
          await new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
          throw toConnectError({ code: Code.Unavailable, reason: "PUBLISH_OUTCOME_UNKNOWN", message: "?" });
        case "stuck":
          return await new Promise(() => {});
        default:
      }
      const reply = [
        requestMethod,
        new URL(url).pathname,
        protocolName,
        requestHeader.get("x-echo"),
        ...callerOf({ values }).scopes,
      ];
      return { receipt: { name: reply.join(" "), partitionKey: "x".repeat(Number(event?.type || "0")) } };
    },
    validateEvent: () => create(ValidateEventResponseSchema, { valid: true }),
  });
}

const PATH = "/weir.v1.IngestService/CreateEvent";

function request(id: string, type = ""): Uint8Array<ArrayBuffer> {
  const event = create(CloudEventSchema, { id, type });
  return Buffer.from(toBinary(CreateEventRequestSchema, create(CreateEventRequestSchema, { event })));
}

function jsonRequest(id: string): Uint8Array<ArrayBuffer> {
  const message = create(CreateEventRequestSchema, { event: create(CloudEventSchema, { id }) });
  return Buffer.from(toJsonString(CreateEventRequestSchema, message));
}

interface Call {
  readonly body?: Uint8Array<ArrayBuffer> | string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly path?: string;
}

interface Reply {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
}

async function post(
  { body = request("good"), headers, path = PATH }: Call,
  viaConnectNode: boolean,
): Promise<Reply> {
  const response = await fetch(server.url + path, {
    method: "POST",
    headers: {
      "content-type": "application/proto",
      authorization: `Bearer ${token}`,
      "x-echo": "this",
      ...(viaConnectNode && { "content-encoding": "identity" }),
      ...headers,
    },
    body,
  });
  const { date: _, ...others } = Object.fromEntries(response.headers);
  // An unexpected error has a new correlation id each time, in the message and in the encoded detail.
  const text = Buffer.from(await response.arrayBuffer())
    .toString("latin1")
    .replaceAll(/[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}/g, "<id>")
    .replaceAll(/"value":"[^"]*"/g, (value) => (value.length > 80 ? '"value":"…"' : value));
  return { status: response.status, headers: others, body: text };
}

const JSON_TYPE = { "content-type": "application/json" };

describe("the fast path responds exactly like connect-node to", () => {
  it.each<[string, Call, status: number]>([
    ["a message", {}, 200],
    ["a message in JSON", { body: jsonRequest("good"), headers: JSON_TYPE }, 200],
    [
      "JSON with a charset",
      { body: jsonRequest("good"), headers: { "content-type": "application/json; charset=UTF-8" } },
      200,
    ],
    ["JSON with an unknown field", { body: '{"event":{"id":"a"},"more":1}', headers: JSON_TYPE }, 400],
    [
      "JSON that is not UTF-8",
      { body: Buffer.from('{"event":{"id":"\xe9"}}', "latin1"), headers: JSON_TYPE },
      400,
    ],
    ["an empty message", { body: "" }, 200],
    ["a handler that returns a complete message", { path: "/weir.v1.IngestService/ValidateEvent" }, 200],
    ["a query", { path: `${PATH}?a=b` }, 200],
    ["a rejection", { body: request("rejected") }, 400],
    ["a rejection in JSON", { body: jsonRequest("rejected"), headers: JSON_TYPE }, 400],
    ["an unexpected error", { body: request("broken") }, 500],
    ["no token", { headers: { authorization: "" } }, 401],
    ["a token without the scope", { headers: { authorization: "wrong-scope" } }, 403],
    ["invalid protobuf", { body: "\xff\xff\xff" }, 400],
    ["invalid JSON", { body: "{", headers: JSON_TYPE }, 400],
    ["JSON of the wrong shape", { body: '{"event":7}', headers: JSON_TYPE }, 400],
    ["an unimplemented method", { path: "/weir.v1.IngestService/BatchCreateEvents" }, 501],
    [
      "a deadline that the handler reacts to",
      { body: request("slow"), headers: { "connect-timeout-ms": "500" } },
      503,
    ],
    [
      "a deadline that the handler ignores",
      { body: request("stuck"), headers: { "connect-timeout-ms": "80" } },
      504,
    ],
    ["a deadline of 0", { headers: { "connect-timeout-ms": "0" } }, 504],
    ["a deadline above the limit", { headers: { "connect-timeout-ms": "9999999999" } }, 200],
    ["an invalid deadline", { headers: { "connect-timeout-ms": "soon" } }, 400],
    ["an unsupported media type", { headers: { "content-type": "text/plain" } }, 415],
  ])("%s", async (_, call, status) => {
    const authorization =
      call.headers?.["authorization"] === "wrong-scope"
        ? { authorization: `Bearer ${wrongScopeToken}` }
        : undefined;
    const mine = { ...call, headers: { ...call.headers, ...authorization } };
    const [own, theirs] = [await post(mine, false), await post(mine, true)];
    expect(own).toEqual(theirs);
    expect(own.status).toBe(status);
  });

  it("a client that accepts compression, which starts at 12 kB", async () => {
    for (const [type, encoding] of [
      ["2000", null],
      ["20000", "gzip"],
    ] as const) {
      for (const viaConnectNode of [false, true]) {
        const reply = await post(
          { body: request("good", type), headers: { "accept-encoding": "gzip" } },
          viaConnectNode,
        );
        // fetch decompresses the body but keeps the header.
        expect(reply.headers["content-encoding"] ?? null).toBe(encoding);
        const { receipt } = fromBinary(CreateEventResponseSchema, Buffer.from(reply.body, "latin1"));
        expect(receipt?.partitionKey).toHaveLength(Number(type));
      }
    }
  });

  it("a handler that reads its context", async () => {
    const { body } = await post({}, false);
    const { receipt } = fromBinary(CreateEventResponseSchema, Buffer.from(body, "latin1"));
    expect(receipt?.name).toBe(`POST ${PATH} connect this events.write`);
  });
});
