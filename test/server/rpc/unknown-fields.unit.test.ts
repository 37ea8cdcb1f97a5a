import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";

import { DeliveryService } from "#gen/weir/v1/delivery_pb.ts";
import { IngestService } from "#gen/weir/v1/ingest_pb.ts";
import { SubscriptionService } from "#gen/weir/v1/subscription_pb.ts";
import { SCOPES } from "../../../server/auth/scopes.ts";
import { createToken, type RpcServer, startRpcServer } from "../../support/rpc-server.ts";

let server: RpcServer;
let calls: number;

beforeAll(async () => {
  const count = (): object => ((calls += 1), {});
  server = await startRpcServer({
    routes: (router) =>
      router
        .service(SubscriptionService, {
          createSubscription: count,
          getSubscription: count,
          updateSubscription: count,
          deleteSubscription: count,
        })
        .service(DeliveryService, { ackDeliveries: count, cancelDeliveries: count })
        .service(IngestService, { createEvent: count }),
  });
});
beforeEach(() => void (calls = 0));
afterAll(() => server[Symbol.asyncDispose]());

/** Field 999 with the value true. */
const UNKNOWN = [0xb8, 0x3e, 1];
const inside = ({ number }: { number: number }, bytes: number[]): number[] => [
  number * 8 + 2,
  bytes.length,
  ...bytes,
];
const { createSubscription: create, updateSubscription: update } = SubscriptionService.method;

async function post(path: string, bytes: number[]): Promise<Response> {
  const authorization = `Bearer ${await createToken(SCOPES.join(" "))}`;
  return await fetch(`${server.url}/weir.v1.${path}`, {
    method: "POST",
    headers: { authorization, "content-type": "application/proto" },
    body: new Uint8Array(bytes),
  });
}

test.each([
  ["SubscriptionService/DeleteSubscription", "DeleteSubscriptionRequest", UNKNOWN],
  [
    "SubscriptionService/CreateSubscription",
    "Subscription",
    inside(create.input.field.subscription, UNKNOWN),
  ],
  ["SubscriptionService/UpdateSubscription", "UpdateSubscriptionRequest", UNKNOWN],
  ["DeliveryService/CancelDeliveries", "CancelDeliveriesRequest", UNKNOWN],
])("%s does not run with an unknown binary field in %s", async (path, type, bytes) => {
  const response = await post(path, bytes);
  expect(calls).toBe(0);
  expect(await response.json()).toMatchObject({
    code: "invalid_argument",
    message: expect.stringContaining(`field 999 of weir.v1.${type}.`),
  });
});

test.each([
  ["SubscriptionService/DeleteSubscription", []],
  ["SubscriptionService/UpdateSubscription", inside(update.input.field.subscription, UNKNOWN)],
  ["SubscriptionService/GetSubscription", UNKNOWN],
  ["DeliveryService/AckDeliveries", UNKNOWN],
  ["IngestService/CreateEvent", UNKNOWN],
])("%s runs with the bytes %j", async (path, bytes) => {
  expect((await post(path, bytes)).status).toBe(200);
  expect(calls).toBe(1);
});
