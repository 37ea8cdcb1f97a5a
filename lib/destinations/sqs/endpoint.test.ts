import { hash } from "node:crypto";
import { afterEach, expect, test, vi } from "vitest";

import { type CloudEvent } from "#core/event.ts";

import { type Outbound } from "../driver.ts";
import { type HttpRequest, type HttpResult } from "../http-client.ts";
import { createEndpoint } from "./endpoint.ts";
import { MAX_MESSAGE_BYTES, type SendMessage, sizeOf } from "./request.ts";

const [ACCESS_KEY_ID, SECRET] = ["AKIAOFTHEQUEUE", "secret/of+the/queue"];
const TRACE = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

interface Options {
  readonly event?: Partial<CloudEvent>;
  readonly queue?: string;
  readonly tenant?: string;
  readonly retryStatuses?: readonly number[];
  /** Default: a confirmation. */
  readonly response?: HttpResult;
}

async function send({ event, queue = "orders", tenant, retryStatuses = [], response }: Options = {}) {
  const seen: { request?: HttpRequest; message?: SendMessage } = {};
  const client = {
    request(request: HttpRequest) {
      const message = JSON.parse(String(request.body)) as SendMessage;
      Object.assign(seen, { request, message });
      const preview = JSON.stringify({ MD5OfMessageBody: hash("md5", message.MessageBody, "hex") });
      return { result: Promise.resolve(response ?? { status: 200, preview }), abort: () => {} };
    },
  };
  const url = `https://queues.example/1/${queue}`;
  const settings = { url, region: "eu-west-1", accessKeyId: ACCESS_KEY_ID, timeoutMs: 100, maxInFlight: 1 };
  const endpoint = createEndpoint(
    { destination: { kind: "sqs", ...settings }, secrets: { secretAccessKey: SECRET } },
    { client, tenant } as unknown as Outbound,
    { delaysMs: [], statuses: retryStatuses },
  );
  const whole = { id: "1", source: "/shop", type: "placed", extensions: new Map(), ...event } as CloudEvent;
  const sent = await endpoint("msg_1", { event: whole, traceParent: TRACE }).result;
  return { ...sent, request: seen.request, message: seen.message };
}

const withJson = (text: string): Options => ({
  event: { datacontenttype: "application/json", data: { bytes: Buffer.from(text), protoType: undefined } },
});
const failure = (status: number, type: string): HttpResult => ({
  status,
  preview: JSON.stringify({ __type: type, message: "from the server" }),
});

afterEach(() => {
  vi.unstubAllEnvs();
  vi.useRealTimers();
});

test("the process's own AWS settings do not change the request", async () => {
  vi.useFakeTimers({ toFake: ["Date"] });
  const { request } = await send();
  for (const name of ["ACCESS_KEY_ID", "SECRET_ACCESS_KEY", "SESSION_TOKEN", "REGION"])
    vi.stubEnv(`AWS_${name}`, "of-the-process");
  expect((await send()).request).toEqual(request);
  expect(request!.url).toBe("https://queues.example/");
  expect(request!.headers.join()).toMatch(/Credential=AKIAOFTHEQUEUE\/\d{8}\/eu-west-1\/sqs\//);
});

test("only the operator's queues get the trace context", async () => {
  expect((await send()).message!.MessageAttributes["traceparent"]?.StringValue).toBe(TRACE);
  expect(Object.keys((await send({ tenant: "acme" })).message!.MessageAttributes)).toEqual(["webhook-id"]);
});

test("a FIFO queue's group is the partition key, or its hash if SQS would reject that", async () => {
  const groupOf = async (key: string) => {
    const event = { extensions: new Map([["partitionkey", key]]) };
    return (await send({ queue: "orders.fifo", event })).message!.MessageGroupId;
  };
  for (const key of ["/shop#order-1", "x".repeat(128)]) expect(await groupOf(key)).toBe(key);
  for (const key of ["a b", "größe", "x".repeat(129)])
    expect(await groupOf(key)).toBe(hash("sha256", key, "hex"));
  expect(Object.keys((await send()).message!)).toEqual(["QueueUrl", "MessageBody", "MessageAttributes"]);
});

test("characters that SQS forbids are escaped, so the JSON has the same value", async () => {
  const text = "\0\b\ufffe\\\uffff\ud800😀";
  const { MessageBody } = (await send(withJson(JSON.stringify(text)))).message!;
  expect(MessageBody).toMatch(/^[ -\ud7ff\ue000-\ufffd\u{10000}-\u{10ffff}]+$/u);
  expect(JSON.parse(MessageBody).data).toBe(text);
});

test("a message of 1 MiB with its attributes is sent, and a larger one fails without a request", async () => {
  const { message } = await send(withJson('"é"'));
  const attributes = `webhook-idStringmsg_1traceparentString${TRACE}`;
  expect(sizeOf(message!)).toBe(Buffer.byteLength(message!.MessageBody + attributes));
  const padded = (extra: number) =>
    send(withJson(`"é${"x".repeat(MAX_MESSAGE_BYTES - sizeOf(message!) + extra)}"`));
  expect((await padded(0)).attempt.outcome).toBe("SUCCEEDED");
  expect(await padded(1)).toMatchObject({
    request: undefined,
    attempt: { outcome: "REJECTED", error: expect.stringContaining("1048577 bytes") },
  });
});

test.each<[HttpResult, string, RegExp]>([
  [{ status: 200, preview: "<html>Welcome</html>" }, "RETRYABLE", /does not confirm/],
  [{ status: 200, preview: `{"MD5OfMessageBody":"${"0".repeat(32)}"}` }, "RETRYABLE", /does not confirm/],
  [failure(400, "com.amazonaws.sqs#RequestThrottled"), "THROTTLED", /throttling/],
  [failure(403, "com.amazon.coral.availability#ThrottlingException"), "THROTTLED", /throttling/],
  [failure(400, "com.amazonaws.sqs#KmsThrottled"), "THROTTLED", /throttling/],
  [failure(400, "com.amazon.coral.service#InvalidSignatureException"), "RETRYABLE", /signature/],
  [failure(403, "com.amazon.coral.service#UnrecognizedClientException"), "RETRYABLE", /signature/],
  [{ status: 403, preview: "<Error><Code>AccessDenied</Code></Error>" }, "RETRYABLE", /sqs:SendMessage/],
  [failure(400, "com.amazonaws.sqs#KmsAccessDenied"), "RETRYABLE", /KMS key/],
  [failure(400, "com.amazonaws.sqs#QueueDoesNotExist"), "RETRYABLE", /does not exist/],
  [failure(400, "com.amazonaws.sqs#NeverSeenBefore"), "RETRYABLE", /^$/],
  [{ status: 404, preview: "Not found" }, "RETRYABLE", /^$/],
  [{ error: "No response." }, "RETRYABLE", /^No response/],
  [failure(400, "com.amazonaws.sqs#InvalidMessageContents"), "REJECTED", /rejected the message/],
  [
    failure(400, "com.amazon.coral.service#InvalidParameterValueException"),
    "REJECTED",
    /rejected the message/,
  ],
])("the response %j is %s", async (response, outcome, error) => {
  const { attempt, retryAfterMs } = await send({ response });
  expect([attempt.outcome, retryAfterMs]).toEqual([outcome, outcome === "THROTTLED" ? 1_000 : undefined]);
  expect(attempt.error ?? "").toMatch(error);
});

test("a rejected message is retried if the retry policy names the status", async () => {
  const response = failure(400, "InvalidParameterValue");
  expect((await send({ response, retryStatuses: [400] })).attempt.outcome).toBe("RETRYABLE");
});

test("a response that repeats the keys does not show them", async () => {
  const response = { status: 403, preview: `Credential=${ACCESS_KEY_ID} with ${SECRET}.` };
  expect((await send({ response })).attempt.responsePreview).toBe("Credential=… with ….");
});
