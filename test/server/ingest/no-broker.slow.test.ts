import { Code } from "@connectrpc/connect";
import { afterAll, beforeAll, expect, test } from "vitest";

import { freePort } from "../../../dev/process/ports.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { createClients, httpRejectionOf, PROTOCOLS, rejectionOf } from "../../support/server/clients.ts";
import { sketch, toJsonBatch, toMessage } from "../../support/server/events.ts";
import { post } from "./post.ts";

let weir: Weir;
let token: string;
beforeAll(async () => {
  const port = await freePort(2);
  weir = await startWeir({
    brokers: `127.0.0.1:${port},127.0.0.1:${port + 1}`,
    env: { WEIR_PUBLISH_TIMEOUT: "1s", WEIR_LOG_LEVEL: "debug" },
    until: "listening",
  });
  token = await weir.token();
});
afterAll(() => weir[Symbol.asyncDispose]());

test("unavailable brokers at startup cause one warning that names them and the cause, with the stack at debug level", async () => {
  const [first, second] = weir.brokers.split(",");
  const topicLines = () => weir.log().filter(({ scope }) => scope === "server.topics");
  const levels = (): unknown => topicLines().map(({ level }) => level);
  await expect.poll(levels).toEqual(["warn", "debug"]);
  const [line, more] = topicLines();
  expect(line).toMatchObject({ message: "Cannot check the topics yet" });
  expect(line?.["reason"]).toMatch(
    new RegExp(
      `^Describing the cluster failed at Kafka ${first}, ${second}: .*ECONNREFUSED ${first}: .*ECONNREFUSED ${second}$`,
    ),
  );
  expect(line).not.toHaveProperty("error");
  expect(more).toMatchObject({ error: { name: "KafkaError", stack: expect.stringContaining("\n    at ") } });
});

test.each(PROTOCOLS)(
  "an event sent over %s is rejected, and the error says that nothing was published",
  async (protocol) => {
    const { ingest } = createClients(weir.baseUrl, token, protocol);
    const rejection = await rejectionOf(ingest.createEvent({ event: toMessage(sketch()) }));
    expect(rejection).toMatchObject({ code: Code.Unavailable, reason: "PRODUCER_UNAVAILABLE" });
    expect(rejection.message).toContain("Nothing was published");
    expect(rejection.metadata).toEqual({ cause: "BROKER_AWAY" });
    expect(rejection.retryAfterMs).toBe(1_000);
  },
);

test("an event sent over HTTP is rejected with 503 and Retry-After", async () => {
  const response = await post(weir, token);
  expect(response.headers.get("retry-after")).toBe("1");
  expect(await httpRejectionOf(response)).toMatchObject({
    status: 503,
    reason: "PRODUCER_UNAVAILABLE",
    retryAfterMs: 1_000,
  });
});

test("an event is still validated", async () => {
  const { ingest } = createClients(weir.baseUrl, token);
  const rejection = await rejectionOf(ingest.createEvent({ event: toMessage(sketch({ id: "" })) }));
  expect(rejection).toMatchObject({ code: Code.InvalidArgument, reason: "INVALID_ATTRIBUTES" });
  expect(await ingest.validateEvent({ event: toMessage(sketch()) })).toMatchObject({ valid: true });
});

test("a batch gets 503 and Retry-After, even if some events are invalid", async () => {
  const { headers, body } = toJsonBatch([sketch({ id: "" }), sketch()]);
  const response = await fetch(`${weir.baseUrl}/v1/events:batchCreate`, {
    method: "POST",
    headers: { ...headers, authorization: `Bearer ${token}` },
    body,
  });
  expect(response.headers.get("retry-after")).toBe("1");
  expect(response.status).toBe(503);
  expect(await response.json()).toMatchObject({
    code: "unavailable",
    results: [{ error: { code: 3 } }, { error: { code: 14 } }],
  });
});
