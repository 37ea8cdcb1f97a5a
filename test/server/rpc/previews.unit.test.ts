import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";

import { IngestService } from "#gen/weir/v1/ingest_pb.ts";
import { SubscriptionService } from "#gen/weir/v1/subscription_pb.ts";
import { createToken, type RpcServer, startRpcServer } from "../../support/rpc-server.ts";

let server: RpcServer;
let calls: number;

beforeAll(async () => {
  const count = (): object => ((calls += 1), {});
  server = await startRpcServer({
    routes: (router) =>
      router
        .service(SubscriptionService, { deleteSubscription: count, getSubscription: count })
        .service(IngestService, { createEvent: count }),
  });
});
beforeEach(() => void (calls = 0));
afterAll(() => server[Symbol.asyncDispose]());

async function post(path: string, body: object): Promise<Response> {
  const authorization = `Bearer ${await createToken("subscriptions.read subscriptions.write events.write")}`;
  const service = path.includes("Event") ? "Ingest" : "Subscription";
  return await fetch(`${server.url}/weir.v1.${service}Service/${path}`, {
    method: "POST",
    headers: { authorization, "content-type": "application/json" },
    body: JSON.stringify(body),
  });
}

test.each([
  ["DeleteSubscription", { dryRun: true }, "dryRun"],
  ["DeleteSubscription?dryRun=All", {}, "ignore dryRun in the URL. Set validate_only in the body."],
  ["DeleteSubscription?a=1&validate_only=true", {}, "ignore validate_only in the URL."],
  ["DeleteSubscription?a=b&dry=server", {}, "ignore dry in the URL."],
  ["CreateEvent?dryRun=true", {}, "It has no preview field."],
  ["DeleteSubscription?dry-run", {}, "ignore dry-run in the URL."],
])("%s with %o asks for a preview in the wrong way, and does not run", async (path, body, message) => {
  const response = await post(path, body);
  expect(await response.json()).toMatchObject({
    code: "invalid_argument",
    message: expect.stringContaining(message),
  });
  expect(calls).toBe(0);
});

test.each(["DeleteSubscription?dryRun=false", "DeleteSubscription?plan=pro", "GetSubscription?preview=true"])(
  "%s runs",
  async (path) => {
    expect((await post(path, {})).status).toBe(200);
    expect(calls).toBe(1);
  },
);
