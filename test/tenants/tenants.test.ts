import { randomBytes } from "node:crypto";
import { timestampMs } from "@bufbuild/protobuf/wkt";
import { afterAll, beforeAll, expect, test } from "vitest";

import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";
import { describeTenants } from "../../cli/tenants/format.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { type Clients, createClients, rejectionOf } from "../support/server/clients.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { startWeir, type Weir } from "../support/weir.ts";

let weir: Weir;
let operator: Clients;

beforeAll(async () => {
  const env = {
    WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
    WEIR_TENANT_ALLOWED_NETWORKS: "127.0.0.0/8",
  };
  weir = await startWeir({ serve: true, env });
  operator = createClients(weir.baseUrl, await weir.token());
  for (const type of ["placed", "paid", "secret"])
    await operator.eventTypes.updateEventType({ eventType: { name: `eventTypes/${type}`, public: true } });
});
afterAll(() => weir[Symbol.asyncDispose]());

/** Adds a webhook, and returns its name. */
async function subscribe(tenant: string, subscriptionId: string, url: string): Promise<string> {
  const destination = { case: "webhook", value: { url } } as const;
  const request = { parent: `tenants/${tenant}`, subscriptionId, subscription: { destination } };
  return (await operator.subscriptions.createSubscription(request)).subscription!.name;
}

async function send(tenant: string, type: string, id: string): Promise<void> {
  const event = toMessage(sketch({ tenant, type, id }));
  await operator.ingest.createEvent({ event, waitFor: Stage.STORED }, { timeoutMs: 25_000 });
}

const countOf = (parent: string, state: DeliveryState) =>
  expect.poll(async () => (await operator.deliveries.listDeliveries({ parent, state })).deliveries.length);

test("a tenant's token finds only its own events, and a viewer token only those of its filter and types", async () => {
  await Promise.all([
    send("viewed", "placed", "v0"),
    send("viewed", "paid", "v1"),
    send("viewed", "internal", "v2"),
    send("elsewhere", "placed", "v3"),
  ]);
  const foundWith = async (token: Promise<{ secret: string }>) => {
    const { events } = await createClients(weir.baseUrl, (await token).secret).search.searchEvents({});
    return events.map(({ name }) => name.split(":")[1]!).toSorted();
  };
  const { tenants } = operator;
  const [parent, filter] = ["tenants/viewed", "id = v1 OR id = v2 OR id = v3"];

  expect(await foundWith(tenants.createTenantToken({ parent }))).toEqual(["v0", "v1"]);
  expect(await foundWith(tenants.createViewerToken({ parent, filter }))).toEqual(["v1"]);
  expect(await foundWith(tenants.createViewerToken({ types: ["placed"], filter }))).toEqual(["v3"]);
});

test("a tenant lists its deliveries of one type, page by page, and none of a private type", async () => {
  await using receiver = await startReceiver();
  await subscribe("typed", "all", receiver.url);
  await subscribe("neighbour", "all", receiver.url);
  for (const [index, type] of ["placed", "paid", "placed", "secret"].entries())
    await send("typed", type, `t${index}`);
  await send("neighbour", "placed", "n0");
  await operator.eventTypes.updateEventType({
    eventType: { name: "eventTypes/secret" },
    updateMask: { paths: ["public"] },
    maxDroppedDeliveries: -1,
  });
  const { secret } = await operator.tenants.createTenantToken({ parent: "tenants/typed" });
  const { deliveries } = createClients(weir.baseUrl, secret);
  const query = { parent: "subscriptions/-", eventType: "placed", pageSize: 1 };

  const first = await deliveries.listDeliveries(query);
  const pageToken = first.nextPageToken;
  const second = await deliveries.listDeliveries({ ...query, pageToken });
  expect([...first.deliveries, ...second.deliveries].map(({ event }) => event.slice(-2))).toEqual([
    "t2",
    "t0",
  ]);
  expect(second.nextPageToken).toBe("");
  expect((await deliveries.listDeliveries({ ...query, eventType: "secret" })).deliveries).toEqual([]);
  const everyTenants = await operator.deliveries.listDeliveries({
    parent: "tenants/-/subscriptions/-",
    eventType: "secret",
  });
  expect(everyTenants.deliveries).toMatchObject([{ eventType: "secret" }]);

  for (const [field, call] of [
    ["page_token", () => deliveries.listDeliveries({ ...query, eventType: "paid", pageToken })],
    ["event_type", () => deliveries.listDeliveries({ ...query, eventType: "a\0b" })],
    ["event_type", () => operator.deliveries.listDeliveries(query)],
  ] as const)
    expect(await rejectionOf(call())).toMatchObject({ violations: [{ field }] });
});

test("a subscription is not failing since before its last success, though the failed request began earlier", async () => {
  const slow = Promise.withResolvers<number>();
  await using receiver = await startReceiver(({ eventId }) => (eventId === "slow" ? slow.promise : 200));
  const name = await subscribe("overtaken", "hook", receiver.url);
  await send("overtaken", "placed", "slow");
  await expect.poll(() => receiver.eventIds()).toEqual(["slow"]);
  await send("overtaken", "placed", "quick");
  await countOf(name, DeliveryState.DELIVERED).toBe(1);
  slow.resolve(400);
  await countOf(name, DeliveryState.FAILED).toBe(1);

  const { failingSince, lastSuccessTime } = (await operator.subscriptions.getSubscription({ name }))
    .subscription!.health!;
  expect(timestampMs(failingSince!)).toBeGreaterThanOrEqual(timestampMs(lastSuccessTime!));
});

test("tenants are listed with how many of their subscriptions are failing or paused", async () => {
  await using receiver = await startReceiver(({ path }) => (path.endsWith("/bad") ? 400 : 200));
  await subscribe("health-a", "good", receiver.url);
  await subscribe("health-b", "good", receiver.url);
  for (const id of ["bad", "paused", "deleted"]) await subscribe("health-b", id, `${receiver.url}/bad`);
  await operator.tenants.createTenantToken({ parent: "tenants/health-c" });
  await send("health-b", "placed", "h0");
  await countOf("tenants/health-b/subscriptions/-", DeliveryState.FAILED).toBe(3);
  await operator.subscriptions.pauseSubscription({ name: "tenants/health-b/subscriptions/paused" });
  await operator.subscriptions.deleteSubscription({ name: "tenants/health-b/subscriptions/deleted" });

  const { tenants } = await operator.tenants.listTenants({ query: "health-" });
  expect(tenants).toMatchObject([
    { subscriptionCount: 1, failingSubscriptionCount: 0, pausedSubscriptionCount: 0 },
    { subscriptionCount: 3, failingSubscriptionCount: 1, pausedSubscriptionCount: 1 },
    { subscriptionCount: 0, failingSubscriptionCount: 0, pausedSubscriptionCount: 0 },
  ]);
  expect((await operator.tenants.getTenant({ name: "tenants/health-b" })).tenant).toEqual(tenants[1]);
  expect(describeTenants(tenants)).toMatch(/health-a +healthy .*\n.*health-b +1 failing, 1 paused /);
});
