/** @module-tag both-logs */
import { fromJson, type JsonValue } from "@bufbuild/protobuf";
import { Code } from "@connectrpc/connect";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { requestPath } from "#core/cloudevents/event-message.ts";
import { type Status, StatusSchema } from "#gen/google/rpc/status_pb.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";

import { DETAIL_TYPES } from "../../../server/rpc/errors.ts";
import {
  type Clients,
  createClients,
  httpRejectionOf,
  PROTOCOLS,
  rejectionOf,
  statusRejectionOf,
} from "../../support/server/clients.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { readLog } from "../../support/event-log.ts";
import {
  sketch,
  type Sketch,
  toBinaryMode,
  toJsonBatch,
  toMessage,
  toProtobufBatch,
  toStructured,
  toStructuredProtobuf,
} from "../../support/server/events.ts";

let weir: Weir;
let token: string;
beforeAll(async () => {
  weir = await startWeir();
  token = await weir.token();
});
afterAll(() => weir[Symbol.asyncDispose]());

const DAY = 86_400_000;
const at = (milliseconds: number): string => new Date(Date.now() + milliseconds).toISOString();

/** An invalid event and the violations that every protocol must report. */
interface Case {
  readonly name: string;
  readonly event: () => Sketch;
  readonly code: Code;
  /** Each violation as `attribute REASON`. */
  readonly expected: readonly string[];
}

const invalid = (
  name: string,
  attributes: Record<string, string | undefined>,
  ...expected: string[]
): Case => ({
  name,
  event: () => sketch(attributes),
  code: Code.InvalidArgument,
  expected: expected.map((violation) =>
    violation.includes(" ") ? violation : `${violation} INVALID_ATTRIBUTES`,
  ),
});

const CASES: readonly Case[] = [
  invalid("no id", { id: undefined }, "id"),
  invalid("an empty id", { id: "" }, "id"),
  invalid("no source", { source: undefined }, "source"),
  invalid("a source that is not a URI-reference", { source: "a b" }, "source"),
  invalid("no type", { type: undefined }, "type"),
  invalid("an unsupported specversion", { specversion: "0.3" }, "specversion"),
  invalid("no time", { time: undefined }, "time"),
  invalid("a time without an offset", { time: "2026-11-01T09:30:00" }, "time"),
  invalid("a leap second", { time: "2016-12-31T23:59:60Z" }, "time"),
  invalid("an empty subject", { subject: "" }, "subject"),
  invalid("a datacontenttype that is not a media type", { datacontenttype: "json" }, "datacontenttype"),
  invalid("a dataschema without a scheme", { dataschema: "/schema" }, "dataschema"),
  invalid("a name with a dash", { "a-b": "1" }, "a-b"),
  invalid("a name with an underscore", { a_b: "1" }, "a_b"),
  invalid("an attribute named data", { data: "1" }, "attributes.data"),
  invalid("a long id", { id: "i".repeat(513) }, "id TOO_LARGE"),
  invalid("a long source", { source: `/${"s".repeat(1_024)}` }, "source TOO_LARGE"),
  invalid("a long subject", { subject: "ü".repeat(513) }, "subject TOO_LARGE"),
  invalid("a long type", { type: "t".repeat(257) }, "type TOO_LARGE"),
  invalid("a long name", { ["n".repeat(41)]: "1" }, `${"n".repeat(41)} TOO_LARGE`),
  invalid("a long value", { ext: "v".repeat(4_097) }, "ext TOO_LARGE"),
  invalid(
    "65 extensions",
    Object.fromEntries(Array.from({ length: 65 }, (_, index) => [`x${index}`, "1"])),
    " TOO_LARGE",
  ),
  {
    name: "more than 1 MiB",
    event: () => sketch({ datacontenttype: "application/json" }, `"${"d".repeat(1_048_576)}"`),
    code: Code.InvalidArgument,
    expected: [" TOO_LARGE"],
  },
  {
    name: "a time more than 24 h ahead",
    event: () => sketch({ time: at(DAY + 60_000) }),
    code: Code.OutOfRange,
    expected: ["time TIME_OUT_OF_WINDOW"],
  },
  {
    name: "a time more than 90 d behind",
    event: () => sketch({ time: at(-90 * DAY - 60_000) }),
    code: Code.OutOfRange,
    expected: ["time TIME_OUT_OF_WINDOW"],
  },
  {
    name: "everything at once",
    event: () =>
      sketch({
        id: undefined,
        source: "a b",
        type: "t".repeat(257),
        time: at(2 * DAY),
        dataschema: "/schema",
        "a-b": "1",
        ext: "v".repeat(4_097),
      }),
    code: Code.InvalidArgument,
    expected: [
      "id INVALID_ATTRIBUTES",
      "source INVALID_ATTRIBUTES",
      "type TOO_LARGE",
      "time TIME_OUT_OF_WINDOW",
      "dataschema INVALID_ATTRIBUTES",
      "a-b INVALID_ATTRIBUTES",
      "ext TOO_LARGE",
    ],
  },
];

/** The violations with a protocol's field paths, sorted for comparison. */
function withPaths(expected: readonly string[], path: (attribute: string) => string): string[] {
  return expected.map((violation) => violation.replace(/^\S*/, path)).toSorted();
}

function summarize(violations: readonly { readonly field: string; readonly reason: string }[]): string[] {
  return violations.map(({ field, reason }) => `${field} ${reason}`).toSorted();
}

function headerOf(attribute: string): string {
  if (attribute === "") return "";
  return attribute === "datacontenttype" ? "content-type" : `ce-${attribute}`;
}

/** In JSON, "data" is the payload and not an attribute. Binary mode has its own test for it. */
const HTTP_CASES = CASES.filter(({ expected }) => !expected.includes("attributes.data INVALID_ATTRIBUTES"));

describe.each(PROTOCOLS)("CreateEvent over %s rejects", (protocol) => {
  let clients: Clients;
  beforeAll(() => {
    clients = createClients(weir.baseUrl, token, protocol);
  });

  test.each(CASES)("$name", async ({ event, code, expected }) => {
    const rejection = await rejectionOf(clients.ingest.createEvent({ event: toMessage(event()) }));
    expect(summarize(rejection.violations)).toEqual(withPaths(expected, requestPath));
    expect(rejection.code).toBe(code);
    expect(rejection.reason).toBe(primaryReason(expected));
    expect(rejection.retryAfterMs).toBeUndefined();
    expect(rejection.message).not.toBe("");
  });

  test("each of them in a batch, at its index", async () => {
    const events = CASES.map(({ event }) => toMessage(event()));
    const { results } = await clients.ingest.batchCreateEvents({ events });
    expectRejected(
      CASES,
      results.map(({ outcome }) => (outcome.case === "error" ? outcome.value : undefined)),
      requestPath,
    );
  });

  test("a request without an event", async () => {
    const rejection = await rejectionOf(clients.ingest.createEvent({}));
    expect(rejection).toMatchObject({ code: Code.InvalidArgument, reason: "INVALID_REQUEST" });
    expect(summarize(rejection.violations)).toEqual(["event INVALID_REQUEST"]);
  });

  test("an oversized attribute, with the limit, actual size and unit", async () => {
    const rejection = await rejectionOf(
      clients.ingest.createEvent({ event: toMessage(sketch({ id: "i".repeat(600) })) }),
    );
    expect(rejection.metadata).toEqual({ limit: "512", actual: "600", unit: "bytes" });
  });

  test("an unsupported stage", async () => {
    const rejection = await rejectionOf(
      clients.ingest.createEvent({ event: toMessage(sketch()), waitFor: Stage.DEAD_LETTERED }),
    );
    expect(rejection).toMatchObject({ code: Code.Unimplemented, reason: "STAGE_UNSUPPORTED" });
    expect(rejection.message).toContain("STAGE_DEAD_LETTERED");
    expect(summarize(rejection.violations)).toEqual(["wait_for STAGE_UNSUPPORTED"]);
  });

  test("an unsupported stage together with the event's violations, which decide the code", async () => {
    const event = toMessage(sketch({ id: "", time: "2019-01-01T00:00:00Z" }));
    const rejection = await rejectionOf(clients.ingest.createEvent({ event, waitFor: 3 }));
    expect(rejection).toMatchObject({ code: Code.InvalidArgument, reason: "INVALID_ATTRIBUTES" });
    expect(summarize(rejection.violations)).toEqual([
      "event.attributes.time TIME_OUT_OF_WINDOW",
      "event.id INVALID_ATTRIBUTES",
      "wait_for STAGE_UNSUPPORTED",
    ]);
    const old = toMessage(sketch({ time: "2019-01-01T00:00:00Z" }));
    expect(await rejectionOf(clients.ingest.createEvent({ event: old, waitFor: 3 }))).toMatchObject({
      code: Code.OutOfRange,
      reason: "TIME_OUT_OF_WINDOW",
    });
  });
});

describe("ValidateEvent finds the same violations:", () => {
  test.each(CASES)("$name", async ({ event, expected }) => {
    const { ingest } = createClients(weir.baseUrl, token);
    const { valid, violations } = await ingest.validateEvent({ event: toMessage(event()) });
    expect(valid).toBe(false);
    expect(summarize(violations)).toEqual(withPaths(expected, requestPath));
  });

  test("none in a valid event", async () => {
    const { ingest } = createClients(weir.baseUrl, token);
    expect(await ingest.validateEvent({ event: toMessage(sketch()) })).toMatchObject({
      valid: true,
      violations: [],
    });
  });
});

/** Checks the errors of a batch made of these cases. */
function expectRejected(
  cases: readonly Case[],
  errors: readonly (Status | undefined)[],
  path: (attribute: string) => string,
): void {
  expect(errors).toHaveLength(cases.length);
  for (const [index, { name, code, expected }] of cases.entries()) {
    const error = errors[index];
    if (error === undefined) throw new Error(`${name} was accepted.`);
    const rejection = statusRejectionOf(error);
    expect([name, ...summarize(rejection.violations)]).toEqual([name, ...withPaths(expected, path)]);
    expect([rejection.code, rejection.reason]).toEqual([code, primaryReason(expected)]);
    expect(rejection.message).not.toBe("");
  }
}

function messagePath(attribute: string): string {
  return attribute === "" ? "" : requestPath(attribute).replace(/^event\./, "");
}

describe.each([
  ["JSON", toJsonBatch, (attribute: string) => attribute, true],
  ["protobuf", toProtobufBatch, messagePath, false],
] as const)("POST /v1/events:batchCreate in %s rejects", (_, toHttp, path, isJson) => {
  test("each of them at its index", async () => {
    const cases = isJson ? HTTP_CASES : CASES;
    const { headers, body } = toHttp(cases.map(({ event }) => event()));
    const response = await fetch(`${weir.baseUrl}/v1/events:batchCreate`, {
      method: "POST",
      headers: { ...headers, authorization: `Bearer ${token}` },
      body,
    });
    expect(response.status).toBe(400);
    const json = (await response.json()) as { code: string; results: { error?: JsonValue }[] };
    expect(json.code).toBe("invalid_argument");
    const errors = json.results.map(({ error }) =>
      error === undefined ? undefined : fromJson(StatusSchema, error, { registry: DETAIL_TYPES }),
    );
    expectRejected(cases, errors, path);
  });
});

describe.each([
  ["structured mode as JSON", toStructured, (attribute: string) => attribute],
  ["structured mode as protobuf", toStructuredProtobuf, messagePath],
  ["binary mode", toBinaryMode, headerOf],
] as const)("POST /v1/events in %s rejects", (_, toHttp, path) => {
  const post = (route: string, event: Sketch): Promise<Response> => {
    const { headers, body } = toHttp(event);
    const authorized = { ...headers, authorization: `Bearer ${token}` };
    return fetch(`${weir.baseUrl}${route}`, { method: "POST", headers: authorized, body });
  };

  test.each(HTTP_CASES)("$name", async ({ event, code, expected }) => {
    const rejection = await httpRejectionOf(await post("/v1/events", event()));
    expect(summarize(rejection.violations)).toEqual(withPaths(expected, path));
    expect(rejection.code).toBe(code);
    expect(rejection.reason).toBe(primaryReason(expected));
    expect(rejection.status).toBe(primaryReason(expected) === "TOO_LARGE" ? 413 : 400);
  });

  test.each(HTTP_CASES)("$name, and :validate finds the same", async ({ event, expected }) => {
    const response = await post("/v1/events:validate", event());
    expect(response.status).toBe(200);
    const { valid, violations } = (await response.json()) as {
      valid?: boolean;
      violations: { field?: string; reason: string }[];
    };
    expect(valid).not.toBe(true);
    expect(summarize(violations.map(({ field = "", reason }) => ({ field, reason })))).toEqual(
      withPaths(expected, path),
    );
  });
});

test("no rejected event is in the topic", async () => {
  const { ingest } = createClients(weir.baseUrl, token);
  const { receipt } = await ingest.createEvent({ event: toMessage(sketch({ id: "the-only-one" })) });
  const records = await readLog(weir, weir.topic);
  expect(records.map(({ partition, offset }) => [partition, offset])).toEqual([
    [receipt?.position?.partition, receipt?.position?.offset],
  ]);
});

/** The reason of the whole error: invalid attributes come first, then sizes, then the time. */
function primaryReason(expected: readonly string[]): string {
  const order = ["INVALID_ATTRIBUTES", "TOO_LARGE", "TIME_OUT_OF_WINDOW"];
  return order.find((reason) => expected.some((violation) => violation.endsWith(reason))) ?? "";
}
