import { randomUUID } from "node:crypto";
import { type MessageInitShape } from "@bufbuild/protobuf";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { type ListSubscriptionsRequestSchema, SubscriptionState } from "#gen/weir/v1/subscription_pb.ts";

import { queryOnce } from "../support/postgres/query.ts";
import { createClients, rejectionOf } from "../support/server/clients.ts";
import { CLOSED_ADDRESS } from "../support/closed-address.ts";
import { type DeliveryFixture, millis, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";

let fixture: DeliveryFixture;
beforeAll(async () => {
  fixture = await startDeliveryFixture({ serve: true });
});
afterAll(() => fixture[Symbol.asyncDispose]());

const HOUR_MS = 3_600_000;
const SLOWLY = { timeout: 25_000 };

describe("what a receiver wrote", () => {
  const reader = async (scope: string) =>
    createClients(fixture.weir.baseUrl, await fixture.weir.token({ scope }));

  it("is shown only with events.read: a response body and a redirect's target", async () => {
    await using receiver = await startReceiver(
      (_, response) => void response.writeHead(308, { location: "/echo-target/" }).end("echo-body"),
    );
    const hook = await fixture.webhook({ url: receiver.url }, { retry: { delays: [millis(HOUR_MS)] } });
    await hook.publish("a");
    const { name, lastAttempt } = await hook.until("a", "RETRYING");
    expect(lastAttempt).toMatchObject({
      httpStatus: 308,
      location: "/echo-target/",
      responsePreview: "echo-body",
    });

    const { deliveries, subscriptions } = await reader("subscriptions.write");
    const responses = [
      await deliveries.getDelivery({ name }),
      await deliveries.listDeliveries({ parent: hook.name }),
      await subscriptions.testSubscription({ name: hook.name }),
      await subscriptions.getSubscription({ name: hook.name }),
      await deliveries.cancelDelivery({ name }),
      await deliveries.retryDelivery({ name }),
    ];
    for (const response of responses) expect(textOf(response)).toMatch(/^(?!.*echo-).*308/);
  });

  it("is shown only with events.read: a pull client's error, which no event quotes", async () => {
    const queue = await fixture.pull({}, { retry: { delays: [millis(0)] } });
    await queue.publish("a");
    for (const _ of [1, 2]) {
      const { deliveries } = await fixture.clients.deliveries.pullDeliveries({ subscription: queue.name });
      await fixture.clients.deliveries.nackDeliveries({
        subscription: queue.name,
        ackIds: [deliveries[0]!.ackId],
        error: "echo-error",
      });
    }
    const { name, lastAttempt } = await queue.until("a", "FAILED");
    expect([
      lastAttempt!.error,
      (await fixture.clients.subscriptions.getSubscription({ name: queue.name })).subscription!.health!
        .lastError,
    ]).toEqual(["echo-error", "echo-error"]);

    await expect.poll(() => queue.notices("delivery_failed"), SLOWLY).toHaveLength(1);
    const { deliveries, subscriptions } = await reader("subscriptions.read");
    const responses = [
      await deliveries.getDelivery({ name }),
      await deliveries.listDeliveries({ parent: queue.name }),
      await subscriptions.getSubscription({ name: queue.name }),
      await subscriptions.listSubscriptions({ query: queue.source.slice(1) }),
      await queue.notices("delivery_failed"),
    ];
    for (const response of responses)
      expect(textOf(response)).toMatch(/^(?!.*echo-).*The client reported an error/);
    expect(textOf(responses[2])).toContain("Reading its text needs the scope events.read.");
  });
});

describe("a webhook's URL", () => {
  const clientsWith = async (scope: string) =>
    createClients(fixture.weir.baseUrl, await fixture.weir.token({ scope }));
  const READ_ONLY = "subscriptions.read events.read admin.read";

  it("is shown and searched beyond its origin only with subscriptions.write, and cannot be stored shortened", async () => {
    const uuid = randomUUID();
    const origin = "http://127.0.0.1:1";
    const oauth = { tokenUrl: `${origin}/token/${uuid}`, clientId: "weir", clientSecret: "hunter2" };
    const { name } = await fixture.webhook({ url: `${origin}/ping/${uuid}`, oauth });
    const reader = (await clientsWith(READ_ONLY)).subscriptions;
    const writer = (await clientsWith("subscriptions.write events.read")).subscriptions;
    const namesFor = async (client: typeof reader, query: string) =>
      (await client.listSubscriptions({ query })).subscriptions.map((each) => each.name);

    const shortened = (await reader.getSubscription({ name })).subscription!;
    expect(shortened.destination.value).toMatchObject({
      url: origin,
      secretUrl: true,
      oauth: { tokenUrl: origin },
      shortenedFields: ["url", "oauth.token_url"],
    });
    expect(textOf(await reader.listSubscriptions({}))).not.toContain(uuid);
    expect(await namesFor(reader, uuid)).toEqual([]);
    expect(await namesFor(reader, `${origin}/p`)).toEqual([]);
    expect(await namesFor(reader, origin)).toContain(name);
    expect(await namesFor(writer, uuid)).toEqual([name]);

    const { violations } = await rejectionOf(writer.updateSubscription({ subscription: shortened }));
    expect(violations.map(({ field }) => field)).toEqual([
      "subscription.webhook.url",
      "subscription.webhook.oauth.token_url",
    ]);
    const whole = (await writer.getSubscription({ name })).subscription!.destination.value;
    expect(whole).toMatchObject({ url: `${origin}/ping/${uuid}`, shortenedFields: [] });
    expect(whole).not.toHaveProperty("secretUrl");

    await writer.updateSubscription({
      subscription: { name, destination: { case: "webhook", value: { url: `${origin}/` } } },
    });
    expect((await reader.getSubscription({ name })).subscription!.destination.value).toMatchObject({
      url: `${origin}/`,
      shortenedFields: ["oauth.token_url"],
    });
  });

  it("is hidden in a response that repeats it, even after a change of URL or if it was recorded whole", async () => {
    const uuid = randomUUID();
    await using receiver = await startReceiver(
      ({ path }, response) => void response.writeHead(308, { location: `${path}/` }).end(`Moved: ${path}`),
    );
    const url = `${receiver.url}/${uuid}`;
    const hook = await fixture.webhook({ url }, { retry: { delays: [millis(HOUR_MS)] } });
    await hook.publish("a");
    const { name, event } = await hook.until("a", "RETRYING");
    const { deliveries, search } = await clientsWith(READ_ONLY);
    const moveTo = (to: string) =>
      fixture.clients.subscriptions.updateSubscription({
        subscription: { name: hook.name, destination: { case: "webhook", value: { url: to } } },
      });
    async function expectHidden(): Promise<void> {
      const responses = [
        await deliveries.getDelivery({ name }),
        await deliveries.listDeliveries({ parent: hook.name }),
        await search.getEventJourney({ name: event }),
      ];
      for (const response of responses) {
        expect(textOf(response)).toContain("Moved: /…");
        expect(textOf(response)).not.toContain(uuid);
      }
    }

    await fixture.clients.subscriptions.pauseSubscription({ name: hook.name });
    await moveTo(receiver.url);
    await expectHidden();

    await moveTo(url);
    await queryOnce(
      fixture.weir.databaseUrl,
      `update delivery.attempt set response_preview = 'Moved: /hook/${uuid}', location = '${url}/'
       where delivery = ${name.split("/").at(-1)}`,
    );
    await expectHidden();
  });
});

describe("lists and charts", () => {
  it("deliveries have their event's type and last attempt, and can be found by webhook-id and by time", async () => {
    await using receiver = await startReceiver(({ eventId }) => (eventId === "é-1" ? 422 : 200));
    const hook = await fixture.webhook({ url: receiver.url });
    for (const [index, id] of ["é-0", "é-1", "é-2"].entries())
      await hook.publish({
        id,
        type: `t${index}`,
        time: new Date(Date.now() - HOUR_MS).toISOString().replace("Z", "123Z"),
      });
    for (const id of ["é-0", "é-2"]) await hook.until(id, "DELIVERED");
    await hook.until("é-1", "FAILED");
    const all = await hook.deliveries();
    expect(all.map((each) => [each.eventType, each.lastAttempt!.httpStatus, each.attempts])).toEqual([
      ["t0", 200, []],
      ["t1", 422, []],
      ["t2", 200, []],
    ]);

    const list = async (query: object, parent = hook.name) =>
      (await fixture.clients.deliveries.listDeliveries({ parent, ...query })).deliveries.map(
        ({ eventType }) => eventType,
      );
    const idOf = (event: string) =>
      receiver.requests.find(({ eventId }) => eventId === event)!.headers["webhook-id"];
    expect(await list({ webhookId: idOf("é-0") })).toEqual(["t0"]);
    expect(await list({ webhookId: idOf("é-1") }, "subscriptions/-")).toEqual(["t1"]);
    expect(await list({ webhookId: idOf("é-1"), state: DeliveryState.DELIVERED })).toEqual([]);
    expect(await list({ webhookId: idOf("é-1"), event: all[0]!.event })).toEqual([]);
    expect(await list({ since: all[1]!.createTime, until: all[2]!.createTime })).toEqual(["t1"]);
    const everything = { parent: "subscriptions/-", pageSize: 2 };
    const { deliveries: newest, nextPageToken: pageToken } =
      await fixture.clients.deliveries.listDeliveries(everything);
    expect([
      ...newest.map(({ eventType }) => eventType),
      ...(await list({ ...everything, pageSize: 1, pageToken })),
    ]).toEqual(["t2", "t1", "t0"]);
    const rejected = await rejectionOf(list({ webhookId: "42", since: millis(2), until: millis(1) }));
    expect(rejected.message).toMatch(/webhook_id[^]*until/);

    const totals = async () => {
      const { buckets } = await fixture.clients.subscriptions.getSubscriptionStats({ name: hook.name });
      const used = buckets.filter(({ typicalDuration, slowDuration }) => typicalDuration && slowDuration);
      return (["succeeded", "failed"] as const).map((field) =>
        used.reduce((sum, bucket) => sum + bucket[field], 0n),
      );
    };
    await expect.poll(totals, SLOWLY).toEqual([2n, 1n]);
    const tooLong = fixture.clients.subscriptions.getSubscriptionStats({ name: hook.name, since: millis(0) });
    expect((await rejectionOf(tooLong)).message).toContain("120 days");
  });

  it("subscriptions can be searched by id, description, URL and state, page by page", async () => {
    const [one, two, three] = [
      await fixture.pull({}, { description: "Needle at 100%" }),
      await fixture.webhook({ url: `http://${CLOSED_ADDRESS}/needle` }),
      await fixture.pull({}, { description: "needle at 1000" }),
    ];
    await fixture.clients.subscriptions.pauseSubscription({ name: three.name });
    const list = (request: MessageInitShape<typeof ListSubscriptionsRequestSchema>) =>
      fixture.clients.subscriptions.listSubscriptions(request);
    const names = async (request: Parameters<typeof list>[0]) =>
      (await list(request)).subscriptions.map(({ name }) => name);

    const first = await list({ query: "NEEDLE", pageSize: 2 });
    const rest = await names({ query: "NEEDLE", pageToken: first.nextPageToken });
    expect([first.totalSize, [...first.subscriptions.map(({ name }) => name), ...rest]]).toEqual([
      3,
      [one.name, two.name, three.name].toSorted(),
    ]);
    expect(await names({ query: "100%" })).toEqual([one.name]);
    expect(await names({ query: two.source.slice(3) })).toEqual([two.name]);
    expect(await names({ query: "needle", state: SubscriptionState.PAUSED })).toEqual([three.name]);
    expect(await names({ query: "needle", failing: true })).toEqual([]);
    expect((await rejectionOf(list({ query: "\0", state: 9 as never }))).message).toMatch(/query[^]*state/);
  });
});

function textOf(response: unknown): string {
  return JSON.stringify(response, (_, value: unknown) => (typeof value === "bigint" ? String(value) : value));
}

it("lists an event's subject only for a caller who may read all events", async () => {
  const queue = await fixture.pull();
  await queue.publish({ id: "a", subject: "ada" });
  for (const [scope, eventSubject] of [
    ["events.read", "ada"],
    ["events.read:other", ""],
    ["deliveries.pull", ""],
  ]) {
    const token = await fixture.weir.token({ scope: `subscriptions.read ${scope}` });
    const { deliveries } = await createClients(fixture.weir.baseUrl, token).deliveries.listDeliveries({
      parent: queue.name,
    });
    expect(deliveries).toMatchObject([{ eventSubject }]);
  }
});
