import { once } from "node:events";
import { type DescMethod, getOption } from "@bufbuild/protobuf";
import { Code } from "@connectrpc/connect";
import pg from "pg";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";

import { MAX_CONSUMERS } from "#core/subscriptions/consumer.ts";
import { DeliveryService, DeliveryState, type PulledDelivery } from "#gen/weir/v1/delivery_pb.ts";
import { scope } from "#gen/weir/v1/options_pb.ts";
import { transaction } from "#postgres/db/tx.ts";
import { lockNamedQueue } from "#postgres/subscriptions/queue.ts";
import { DELIVERIES_CHANNEL } from "#postgres/subscriptions/wakeups.ts";

import { AttemptOutcome } from "../../sdk/deliveries.ts";
import { createWeirClient, weirErrorOf } from "../../sdk/index.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { startConsuming } from "../support/sdk/consuming.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { createCaller } from "../support/traced-caller.ts";
import { createSubscriber } from "../support/deliveries/subscriber.ts";
import {
  type DeliveryFixture,
  millis,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { testSummaries } from "./summaries.suite.ts";

let fixture: DeliveryFixture;
beforeAll(async () => {
  // One test waits for this timeout.
  fixture = await startDeliveryFixture({ env: { WEIR_ADMIN_STATEMENT_TIMEOUT: "5s" } });
});
afterAll(() => fixture[Symbol.asyncDispose]());

const pull = async ({ name }: TestSubscription, waitMs = 0) =>
  (await fixture.clients.deliveries.pullDeliveries({ subscription: name, wait: millis(waitMs) })).deliveries;
const leases = ({ name }: TestSubscription, pulled: readonly PulledDelivery[]) => ({
  subscription: name,
  ackIds: pulled.map(({ ackId }) => ackId),
});
const idsOf = (pulled: readonly PulledDelivery[]) => pulled.map(({ event }) => event!.cloudEvent!.id);

describe("a pull subscription", () => {
  it("hands a waiting client an event once, until it is acknowledged", async () => {
    const queue = await fixture.pull();
    const waiting = pull(queue, 25_000);
    await queue.publish("a");
    const pulled = await waiting;
    expect(idsOf(pulled)).toEqual(["a"]);
    expect(await pull(queue)).toEqual([]);

    const request = leases(queue, pulled);
    expect((await fixture.clients.deliveries.extendLeases(request)).expiredAckIds).toEqual([]);
    expect((await fixture.clients.deliveries.ackDeliveries(request)).expiredAckIds).toEqual([]);
    expect(await queue.delivery("a")).toMatchObject({ state: DeliveryState.DELIVERED, attemptCount: 1 });
    expect((await fixture.clients.deliveries.nackDeliveries(request)).expiredAckIds).toEqual(request.ackIds);
  });

  it("commits the acknowledgements of a pull before its wait, and reports those that came too late", async () => {
    const queue = await fixture.pull();
    await queue.publish("a");
    const { subscription, ackIds } = leases(queue, await pull(queue));
    const waiting = fixture.clients.deliveries.pullDeliveries({
      subscription,
      ackIds: [...ackIds, ...ackIds, "1-1"],
      wait: millis(25_000),
    });
    expect(await queue.until("a", "DELIVERED")).toMatchObject({ attemptCount: 1, attempts: [{}] });
    await queue.publish("b");
    expect(await waiting).toMatchObject({ deliveries: [{}], expiredAckIds: ["1-1"] });
  });

  it.each(["paused", "on hold"])(
    "extends leases with a warning, and commits the acknowledgements of a pull, while it is %s",
    async (state) => {
      const queue = await fixture.pull();
      await queue.publish("a");
      const request = leases(queue, await pull(queue));
      expect((await fixture.clients.deliveries.extendLeases(request)).paused).toBe(false);
      if (state === "paused") await fixture.clients.subscriptions.pauseSubscription({ name: queue.name });
      else {
        await queryOnce(fixture.weir.databaseUrl, "insert into admin.restore default values");
        onTestFinished(
          async () => void (await queryOnce(fixture.weir.databaseUrl, "delete from admin.restore")),
        );
      }
      expect(await fixture.clients.deliveries.extendLeases(request)).toMatchObject({
        paused: true,
        expiredAckIds: [],
      });
      const answer = await fixture.clients.deliveries.pullDeliveries(request).catch(weirErrorOf);
      expect(answer).toMatchObject(state === "paused" ? { expiredAckIds: [] } : { reason: "RESTORE_HOLD" });
      expect((await queue.delivery("a")).state).toBe(DeliveryState.DELIVERED);
    },
  );

  it("hands a waiting client a delivery when its backoff is over, in the same attempt and group", async () => {
    const queue = await fixture.pull({ fairBy: "subject" });
    await queue.publish("a");
    const pulled = await pull(queue);
    const waiting = pull(queue, 25_000);
    await fixture.clients.deliveries.releaseDeliveries({ ...leases(queue, pulled), backoff: millis(200) });
    expect(pulled[0]!.group).not.toBe("");
    expect(await waiting).toMatchObject([{ attempt: 1, group: pulled[0]!.group }]);
  });

  it.each([{ backoff: millis(300_001) }, { backoff: millis(1_000), delay: millis(1_000) }])(
    "refuses a backoff that is too long, or comes with a postponement (%#)",
    async (fields) => {
      const request = { subscription: "subscriptions/any", ...fields };
      const error = await fixture.clients.deliveries.releaseDeliveries(request).catch(weirErrorOf);
      expect(error).toMatchObject({ violations: [{ field: "backoff" }] });
    },
  );

  it("has saved a consumer's stop when it answers, even if it is too full to remember that consumer", async () => {
    const { deliveries, subscriptions } = fixture.clients;
    const { name: subscription } = await fixture.pull();
    const names = async () =>
      (await subscriptions.getSubscription({ name: subscription })).subscription!.health!.consumers.map(
        ({ name }) => name,
      );
    for (let index = 0; index < MAX_CONSUMERS; index++)
      await deliveries.reportConsumer({ subscription, consumer: `other-${index}` });
    // As if it had called another server so far.
    await queryOnce(
      fixture.weir.databaseUrl,
      `insert into delivery.consumer (subscription, name, client, first_seen_at, last_seen_at)
      select key, 'a', '', now(), now() from delivery.subscription where id = '${subscription.split("/")[1]}'`,
    );
    expect(await names()).toContain("a");
    await deliveries.reportConsumer({ subscription, consumer: "a", stopped: true });
    expect(await names()).not.toContain("a");
  });

  it("tells clients to retry a pull or an acknowledgement that cannot get its queue in time", async () => {
    const { deliveries } = fixture.clients;
    const queue = await fixture.pull();
    await queue.publish("a");
    const request = leases(queue, await pull(queue));
    await using db = openDatabase(fixture.weir.databaseUrl, { statementTimeoutMs: 30_000 });
    const errors = await transaction(db, async (tx) => {
      await lockNamedQueue(tx, { id: queue.name.split("/")[1]!, restriction: { tenant: undefined } });
      const calls = [pull(queue), deliveries.ackDeliveries(request), deliveries.extendLeases(request)];
      return Promise.all(calls.map((call) => call.catch(weirErrorOf)));
    });
    // Every release of the SDKs retries an error that names a delay.
    for (const error of errors)
      expect(error).toMatchObject({ code: Code.Unavailable, reason: "QUEUE_BUSY", retryAfterMs: 1_000 });
    expect((await deliveries.ackDeliveries(request)).expiredAckIds).toEqual([]);
  });

  it("tells every server when an acknowledgement frees a place", async () => {
    const queue = await fixture.pull({ maxInFlight: 1 });
    await queue.publish("a");
    const first = await pull(queue);
    // The notification of the new delivery must be out of the way.
    const other = new pg.Client(fixture.weir.databaseUrl);
    onTestFinished(() => other.end());
    await other.connect();
    await other.query(`listen ${DELIVERIES_CHANNEL}`);
    const [[stored]] = await Promise.all([once(other, "notification"), queue.publish("b")]);
    expect(await pull(queue)).toEqual([]);

    const [waiting, notified] = [pull(queue, 25_000), once(other, "notification")];
    await fixture.clients.deliveries.ackDeliveries(leases(queue, first));
    expect(idsOf(await waiting)).toEqual(["b"]);
    expect(await notified).toMatchObject([{ payload: stored.payload }]);
  });

  it("serves all the clients that wait for a rate limit, one after another", async () => {
    const queue = await fixture.pull({ maxPerSecond: 8 });
    await queue.publish("a", "b", "c", "d");
    const pulled = await Promise.all(Array.from({ length: 4 }, () => pull(queue, 25_000)));
    expect(pulled.map(({ length }) => length)).toEqual([1, 1, 1, 1]);
    // An ack id ends with the time of its lease, in microseconds.
    const times = pulled.flat().map(({ ackId }) => Number(ackId.split("-")[1]));
    expect(Math.max(...times) - Math.min(...times)).toBeGreaterThanOrEqual(3 * 125_000);
  });

  it("tells a client that only waits of a due delivery, and leases nothing", async () => {
    const queue = await fixture.pull();
    const request = { subscription: queue.name, waitOnly: true };
    expect((await fixture.clients.deliveries.pullDeliveries(request)).moreDue).toBe(false);
    const waiting = fixture.clients.deliveries.pullDeliveries({ ...request, wait: millis(25_000) });
    await queue.publish("a");
    expect(await waiting).toMatchObject({ deliveries: [], moreDue: true });
    expect(await pull(queue)).toMatchObject([{ attempt: 1 }]);
  });

  it("is found again after it was deleted and created under the same name", async () => {
    const { subscriptions } = fixture.clients;
    const queue = await fixture.pull();
    await queue.publish("old");
    const request = leases(queue, await pull(queue));
    await subscriptions.deleteSubscription({ name: queue.name });
    await subscriptions.createSubscription({
      subscriptionId: queue.source.slice(1),
      subscription: { filter: `source = "${queue.source}"`, destination: { case: "pull", value: {} } },
    });
    await queue.publish("new");
    const { deliveries, expiredAckIds } = await fixture.clients.deliveries.pullDeliveries(request);
    expect([idsOf(deliveries), expiredAckIds]).toEqual([["new"], request.ackIds]);
  });

  it("counts a nack and an expired lease as failed attempts", async () => {
    const queue = await fixture.pull({}, { retry: { delays: [millis(10)] } });
    await queue.publish("a");
    await fixture.clients.deliveries.nackDeliveries({
      ...leases(queue, await pull(queue)),
      error: "no stock",
    });
    // Only the second lease is short, so that the first cannot expire before its nack.
    await fixture.clients.subscriptions.updateSubscription({
      subscription: { name: queue.name, destination: { case: "pull", value: { lease: millis(1_000) } } },
      updateMask: { paths: ["pull.lease"] },
    });
    expect(await pull(queue, 10_000)).toMatchObject([{ attempt: 2 }]);

    const { attempts, failureReason } = await queue.until("a", "FAILED");
    expect(failureReason).toBe("RETRIES_EXHAUSTED");
    expect(attempts.map(({ error }) => error)).toEqual([
      "no stock",
      expect.stringContaining("lease expired"),
    ]);
  });

  it.each([
    ["by default", {}, {}, true, 3],
    ["not with coalescing", { coalesce: true }, {}, false, 1],
    ["not with a maximum age", {}, { retry: { maxAge: millis(3_600_000) } }, false, 1],
  ])("lets a client prefetch: %s", async (_, destination, rest, mayPrefetch, length) => {
    const queue = await fixture.pull(destination, rest);
    await queue.publish("a", "b", "c", "d");
    const pulled = await fixture.clients.deliveries.pullDeliveries({
      subscription: queue.name,
      maxCount: 1,
      prefetchCount: 2,
    });
    expect([pulled.mayPrefetch, pulled.deliveries.length]).toEqual([mayPrefetch, length]);
  });

  it.each([
    ["by default", {}, {}, true],
    ["not if it is ordered", {}, { ordered: true }, false],
    ["not with a limit", { maxInFlight: 5 }, {}, false],
  ])("lets a client delay its acknowledgements: %s", async (_, destination, rest, mayDelayAcks) => {
    const queue = await fixture.pull(destination, rest);
    await queue.publish("a");
    const pulled = await fixture.clients.deliveries.pullDeliveries({ subscription: queue.name });
    expect(pulled).toMatchObject({ deliveries: [{}], mayDelayAcks });
  });

  it("stops counting as failing when what failed is cancelled", async () => {
    const { deliveries, subscriptions } = fixture.clients;
    const queue = await fixture.pull({}, { retry: { delays: [millis(3_600_000)] } });
    const query = queue.source.slice(1);
    const failing = async () => [
      (await subscriptions.listSubscriptions({ query, failing: true })).totalSize,
      (await subscriptions.getSubscription({ name: queue.name })).subscription!.health!.failingSince !==
        undefined,
    ];
    await queue.publish("a");
    await deliveries.nackDeliveries(leases(queue, await pull(queue)));
    const { name } = await queue.until("a", "RETRYING");
    expect(await failing()).toEqual([1, true]);
    await deliveries.cancelDelivery({ name });
    expect(await failing()).toEqual([0, false]);
  });

  it("coalesces waiting events of one subject, but never into a leased one or without a subject", async () => {
    const queue = await fixture.pull({ coalesce: true });
    const about = (id: string) => ({ id, subject: "order" });
    await queue.publish(
      ...Array.from({ length: 30 }, (_, index) => about(`v${index}`)),
      "plain-1",
      "plain-2",
    );
    expect(idsOf(await pull(queue)).toSorted()).toEqual(["plain-1", "plain-2", "v29"]);

    await queue.publish(about("v30"));
    expect(idsOf(await pull(queue))).toEqual(["v30"]);
    const states = (await queue.deliveries()).map(({ state }) => state);
    expect(states.filter((state) => state === DeliveryState.COALESCED)).toHaveLength(29);
  });

  it.each(["leased", "acknowledged", "retrying"])(
    "does not hand out an event again once a later one of its subject is %s",
    async (fate) => {
      const queue = await fixture.pull({ coalesce: true }, { retry: { delays: [millis(3_600_000)] } });
      const { deliveries } = fixture.clients;
      await queue.publish({ id: "old", subject: "order" });
      const old = await pull(queue);
      await queue.publish({ id: "new", subject: "order" });
      const later = leases(queue, await pull(queue));
      if (fate === "acknowledged") await deliveries.ackDeliveries(later);
      if (fate === "retrying") await deliveries.nackDeliveries(later);

      await deliveries.nackDeliveries({ ...leases(queue, old), delay: millis(0) });
      expect(await pull(queue)).toEqual([]);
      const { name, state } = await queue.delivery("old");
      expect(state).toBe(DeliveryState.COALESCED);
      await deliveries.retryDelivery({ name });
      expect(await pull(queue)).toEqual([]);
      expect((await queue.delivery("new")).leased).toBe(fate === "leased");
    },
  );

  it("hands out one event per key if it is ordered, and a retried one joins the end", async () => {
    const queue = await fixture.pull({}, { ordered: true });
    await queue.publish("a", "b", "c");
    const order: string[] = [];
    for (let pulled = await pull(queue); pulled.length > 0; pulled = await pull(queue)) {
      expect(await pull(queue)).toEqual([]);
      await fixture.clients.deliveries.ackDeliveries(leases(queue, pulled));
      if (order.push(idsOf(pulled).join()) === 1)
        await fixture.clients.deliveries.retryDelivery({ name: pulled[0]!.name });
    }
    expect(order).toEqual(["a", "b", "c", "a"]);
  });

  it("cancels unfinished deliveries when it is deleted", async () => {
    const queue = await fixture.pull();
    await queue.publish("a");
    const { name } = await queue.delivery("a");
    await fixture.clients.subscriptions.deleteSubscription({ name: queue.name });
    expect((await fixture.clients.deliveries.getDelivery({ name })).delivery).toMatchObject({
      state: DeliveryState.CANCELLED,
      failureReason: "SUBSCRIPTION_DELETED",
    });
  });
});

it("the scope deliveries.pull:ID allows the pull methods on that subscription, and nothing else", async () => {
  const [own, other] = [await fixture.pull(), await fixture.pull()];
  const token = await fixture.weir.token({ scope: own.name.replace("subscriptions/", "deliveries.pull:") });
  const { deliveries } = createWeirClient({ baseUrl: fixture.weir.baseUrl, token });
  const call = ({ localName, input }: DescMethod, subscription: string): Promise<unknown> =>
    deliveries[localName as "pullDeliveries"]("subscription" in input.field ? { subscription } : {}).then(
      () => "OK",
      (error: unknown) => weirErrorOf(error)?.reason,
    );
  for (const method of DeliveryService.methods) {
    const names = [own.name, other.name, `${own.name}-2`];
    const results = await Promise.all(names.map((name) => call(method, name)));
    const onOwn = getOption(method, scope) === "deliveries.pull" ? "OK" : "SCOPE_MISSING";
    expect([method.name, ...results]).toEqual([method.name, onOwn, "SCOPE_MISSING", "SCOPE_MISSING"]);
  }

  await own.publish("a");
  const pulled = await deliveries.pullDeliveries({ subscription: own.name, wait: millis(25_000) });
  await deliveries.ackDeliveries(leases(own, pulled.deliveries));
  expect(await own.delivery("a")).toMatchObject({ state: DeliveryState.DELIVERED });
});

it("a tenant does not get an event's trace context, and can back off", async () => {
  const { eventTypes, ingest } = fixture.clients;
  await eventTypes.updateEventType({
    eventType: { name: "eventTypes/shown", public: true },
    updateMask: { paths: ["public"] },
  });
  const tenant = await createSubscriber(fixture);
  await tenant.subscribe();
  const event = toMessage(sketch({ type: "shown", tenant: tenant.id }));
  await ingest.createEvent({ event }, { headers: createCaller().headers });
  const pulled = await tenant.deliveries.pullDeliveries({ subscription: tenant.main, wait: millis(25_000) });
  expect(pulled.deliveries).toMatchObject([{ traceParent: "", traceState: "", group: "" }]);
  const [subscription, ackIds] = [tenant.main, [pulled.deliveries[0]!.ackId]];
  await tenant.deliveries.releaseDeliveries({ subscription, ackIds, backoff: millis(300_000) });
  expect((await tenant.deliveries.pullDeliveries({ subscription })).deliveries).toEqual([]);
});

describe("a maximum age", () => {
  it.each([0, 999, 30 * 86_400_000 + 1])("cannot be %i ms", async (ms) => {
    const error = await fixture.pull({}, { retry: { maxAge: millis(ms) } }).catch(weirErrorOf);
    expect(error).toMatchObject({ violations: [{ field: "subscription.retry.max_age" }] });
  });
});

it("the SDK's consume() acks on return, and nacks on throw with the error", async () => {
  const weir = createWeirClient({ baseUrl: fixture.weir.baseUrl, token: await fixture.weir.token() });
  const subscription = await fixture.pull({}, { retry: { delays: [millis(10)] } });
  const seen: unknown[] = [];
  const consumer = startConsuming(weir, subscription, ({ id, data }, { attempt }) => {
    seen.push([id, data, attempt]);
    if (attempt === 1) throw new Error("no \ud800 stock");
  });
  await weir.publish({ source: subscription.source, type: "t", id: "a", data: { amount: 120 } });
  await expect.poll(() => seen).toEqual([1, 2].map((attempt) => ["a", { amount: 120 }, attempt]));
  await consumer.stop();
  expect((await subscription.delivery("a")).attempts).toMatchObject([
    { outcome: AttemptOutcome.RETRYABLE, error: "Error: no \ufffd stock" },
    { outcome: AttemptOutcome.SUCCEEDED },
  ]);
});

testSummaries(() => fixture);
