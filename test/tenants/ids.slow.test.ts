import { afterAll, beforeAll, expect, test } from "vitest";

import { printFilter } from "#core/filter/print.ts";
import { WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";

import { weirErrorOf } from "../../sdk/rpc/error.ts";
import { runInProcess } from "../support/cli/command.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { type Clients } from "../support/server/clients.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { openTail } from "../support/server/tenant-installation.ts";
import { createSubscriber, type Subscriber } from "../support/deliveries/subscriber.ts";

const TYPE = "com.example.public";
const SLOWLY = { timeout: 60_000, interval: 400 };
/** Each could be taken for another, by a parser of names, a pattern, a collation or a query. */
const IDS = [
  "a",
  "a/b",
  "a%2Fb",
  "a/subscriptions/b",
  "A/B",
  "-/b",
  "a/",
  "a%b",
  "a_b",
  "a*b",
  "\u00e9",
  "e\u0301",
  `a" OR 'b\\,{}`,
  "é".repeat(64),
];

let fixture: DeliveryFixture;
let operator: Clients;
/** Each has the subscription "main", and one event. */
let tenants: readonly (Subscriber & { readonly event: string })[];

beforeAll(async () => {
  fixture = await startDeliveryFixture({
    serve: true,
    env: { WEIR_TENANT_ALLOWED_NETWORKS: "127.0.0.1/32" },
  });
  operator = fixture.clients;
  await operator.eventTypes.updateEventType({ eventType: { name: `eventTypes/${TYPE}`, public: true } });
  const subscribers = [];
  for (const id of IDS) {
    subscribers.push(await createSubscriber(fixture, id));
    await subscribers.at(-1)!.subscribe();
  }
  tenants = await Promise.all(
    subscribers.map(async (each) => ({ ...each, event: (await each.publish(TYPE))[0]! })),
  );
}, 90_000);
afterAll(() => fixture[Symbol.asyncDispose]());

const tenantWith = (id: string) => tenants.find((each) => each.id === id)!;
const reasonOf = (call: Promise<unknown>) =>
  call.then(
    () => undefined,
    (error: unknown) => weirErrorOf(error)?.reason,
  );
const namesOf = (resources: readonly { readonly name: string }[]) => resources.map(({ name }) => name);

test.each(IDS)("the tenant %j has its own event, subscription and delivery, and no other", async (id) => {
  const own = tenantWith(id);
  expect(namesOf((await own.search.searchEvents({})).events)).toEqual([own.event]);
  using tail = await openTail(own, { start: { case: "last", value: 50 } });
  expect(namesOf((await tail.take(1))[0]!.events)).toEqual([own.event]);
  expect(namesOf((await own.subscriptions.listSubscriptions({})).subscriptions)).toEqual([own.main]);
  const deliveries = await own.list();
  expect(deliveries).toMatchObject([{ event: own.event }]);
  expect(deliveries[0]!.name).toContain(`${own.main}/deliveries/`);
  const pulled = await own.deliveries.pullDeliveries({ subscription: "subscriptions/main" });
  expect(pulled.deliveries).toHaveLength(1);

  const filter = `ext.tenant = ${printFilter({ kind: "text", text: id })}`;
  expect(namesOf((await operator.search.searchEvents({ filter })).events)).toEqual([own.event]);
  expect((await operator.tenants.getTenant({ name: own.parent })).tenant).toMatchObject({
    name: own.parent,
    subscriptionCount: 1,
    tokenCount: 1,
  });
});

test("a, a/b, a%2Fb and a/subscriptions/b cannot reach each other by name", async () => {
  const similar = tenants.slice(0, 4);
  for (const caller of similar) {
    for (const { event, main, parent } of similar.filter((each) => each !== caller)) {
      const { search, subscriptions, deliveries } = caller;
      expect([
        await reasonOf(search.getEvent({ name: event })),
        await reasonOf(subscriptions.previewWebhook({ event })),
        await reasonOf(subscriptions.getSubscription({ name: main })),
        await reasonOf(deliveries.pullDeliveries({ subscription: main })),
        await reasonOf(subscriptions.listSubscriptions({ parent })),
      ]).toEqual([
        "EVENT_NOT_FOUND",
        "EVENT_NOT_FOUND",
        "SUBSCRIPTION_NOT_FOUND",
        "SUBSCRIPTION_NOT_FOUND",
        "TENANT_NOT_FOUND",
      ]);
    }
  }
});

test("listings page through such ids, and take a query literally", async () => {
  const [listed, subscriptions] = [[] as string[], [] as string[]];
  let pageToken = "";
  do {
    const page = await operator.tenants.listTenants({ pageSize: 1, pageToken });
    listed.push(...namesOf(page.tenants));
    pageToken = page.nextPageToken;
  } while (pageToken !== "");
  do {
    const page = await operator.subscriptions.listSubscriptions({
      parent: "tenants/-",
      pageSize: 1,
      pageToken,
    });
    subscriptions.push(...namesOf(page.subscriptions));
    pageToken = page.nextPageToken;
  } while (pageToken !== "");
  expect(listed.toSorted()).toEqual(tenants.map(({ parent }) => parent).toSorted());
  expect(subscriptions.toSorted()).toEqual(tenants.map(({ main }) => main).toSorted());

  for (const query of ["a%b", "a_b"]) {
    const found = await operator.subscriptions.listSubscriptions({ parent: "tenants/-", query });
    expect(namesOf(found.subscriptions)).toEqual([tenantWith(query).main]);
    expect(namesOf((await operator.tenants.listTenants({ query })).tenants)).toEqual([
      tenantWith(query).parent,
    ]);
  }
});

test("a webhook gets the id as a header can carry it, and its notices name the whole id", async () => {
  const own = await createSubscriber(fixture, "a/é 100%");
  await using receiver = await startReceiver(() => 410);
  const value = { url: receiver.url, format: WebhookFormat.BINARY };
  await own.subscribe({ destination: { case: "webhook", value } });
  await own.publish(TYPE);
  const filter = `type = "weir.subscription.disabled" subject = "${own.main}" data.tenant = "${own.id}"`;
  await expect
    .poll(async () => (await operator.search.searchEvents({ filter })).events, SLOWLY)
    .toHaveLength(1);
  expect(receiver.requests.map(({ headers }) => headers["ce-tenant"])).toEqual(["a/%C3%A9%20100%25"]);
});

test("the CLI takes an id as it is, or a name", async () => {
  const connection = ["--url", fixture.weir.baseUrl, "--token", await fixture.weir.token()];
  const weir = async (...args: string[]) => (await runInProcess([...args, ...connection])).stdout;
  expect(await weir("tenants", "get", "a%2Fb")).toMatch(/^Tenant +tenants\/a%252Fb$/m);
  expect(await weir("tenants", "get", "tenants/a%2Fb")).toMatch(/^Tenant +tenants\/a%2Fb$/m);
  const name = "tenants/gid:%2F%2Fshop%2F1/subscriptions/x";
  expect(await weir("subscriptions", "create", "x", "--pull", "--tenant", "gid://shop/1")).toContain(name);
  expect(await weir("subscriptions", "get", name, "--tenant", "gid://shop/1")).toContain(name);
  expect(await weir("subscriptions", "list", "--tenant", "-")).toMatch(/^gid:\/\/shop\/1 +x /m);
  expect(await weir("deliveries", "list", "--tenant", "a/b")).toContain(
    `${tenantWith("a/b").main}/deliveries/`,
  );
});

test("deleting a tenant leaves those whose ids begin with its id", async () => {
  await operator.tenants.deleteTenant({ name: "tenants/a", dryRun: false });
  expect(await reasonOf(tenantWith("a").list())).toBe("TOKEN_INVALID");
  for (const id of ["a/", "a/b", "a/subscriptions/b"]) expect(await tenantWith(id).list()).toHaveLength(1);
});

test("ValidateEvent warns about an id that is nobody's", async () => {
  const validate = (tenant: string) =>
    operator.ingest.validateEvent({ event: toMessage(sketch({ tenant })) });
  expect(await validate("auth0|123")).toMatchObject({ valid: true, warnings: [] });
  for (const id of ["acme ", "-", "x".repeat(129)])
    expect(await validate(id)).toMatchObject({
      valid: true,
      warnings: [{ field: "event.attributes.tenant", reason: "INVALID_TENANT_ID" }],
    });
});
