/** @module-tag kafka */
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { afterAll, beforeAll, expect, it } from "vitest";

import { formatEventName } from "#core/event-name.ts";

import { sql } from "../support/server/poison.ts";
import { deleteTopics, readTopic } from "../support/topic.ts";
import { type DeliveryFixture, millis, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";

const suite = randomUUID().slice(0, 8);
const [RESULTS, DEAD_LETTERS, STATE] = [
  `test.results.${suite}`,
  `test.failed.${suite}`,
  `test.state.${suite}`,
];

let fixture: DeliveryFixture;
beforeAll(async () => {
  fixture = await startDeliveryFixture({
    env: {
      WEIR_WORKER_ROLES: "persist",
      WEIR_TOPIC_DELIVERY_RESULTS: RESULTS,
      WEIR_TOPIC_DELIVERY_DEAD_LETTERS: DEAD_LETTERS,
      WEIR_TOPIC_DELIVERY_STATE: STATE,
    },
  });
});
afterAll(async () => {
  await fixture[Symbol.asyncDispose]();
  await deleteTopics(fixture.weir.brokers, [RESULTS, DEAD_LETTERS, STATE]);
});

const SLOWLY = { timeout: 25_000, interval: 500 };
const get = (path: string) => fetch(`${fixture.weir.baseUrl}${path}`);
const waitingNotices = async () => (await sql(fixture.weir, "select from delivery.notice")).length;
const notes = async () => ((await (await get("/readyz")).json()) as { notes?: string[] }).notes;

/** The CloudEvents with this key, in order. A tombstone is null. */
async function eventsOf(topic: string, key: string): Promise<unknown[]> {
  const records = await readTopic(fixture.weir.brokers, topic);
  return records
    .filter((record) => String(record.key) === key)
    .map(({ value }) => value && (JSON.parse(String(value)) as unknown));
}

// The tests share their workers and run in order: no worker delivers, then one without Kafka, then two with it.

it("reports subscriptions that no worker serves, and stays ready", async () => {
  expect(await notes()).toBeUndefined();
  const [active, paused] = [await fixture.pull(), await fixture.pull()];
  await fixture.clients.subscriptions.pauseSubscription({ name: paused.name });
  await active.publish("1", "2");

  const metrics = () => fixture.weir.metrics();
  await expect.poll(metrics, SLOWLY).toContain('weir_deliveries_backlog{state="active"} 2\n');
  const page = await metrics();
  expect(page).toContain('weir_subscriptions{state="paused"} 1\n');
  expect(page).toContain('weir_subscriptions_open_circuits{state="active"} 0\n');
  expect(page).toContain("weir_deliveries_workers 0\n");
  expect(Number(/weir_deliveries_oldest_age\w*\{state="active"\} (\S+)/.exec(page)![1])).toBeGreaterThan(0);
  expect(await notes()).toEqual([expect.stringContaining("no worker has the deliver role")]);
  expect((await get("/readyz")).status).toBe(200);

  const gaugesOf = async ({ name }: { name: string }) => {
    const series = new RegExp(
      `^weir_subscription_(\\w+)\\{subscription="${name.split("/")[1]}"\\} (.+)$`,
      "gm",
    );
    return Array.from((await metrics()).matchAll(series), ([, gauge, value]) => `${gauge} ${value}`);
  };
  expect(await gaugesOf(active)).toEqual([
    "backlog 2",
    "late 0",
    expect.stringMatching(/^oldest_age_seconds .*[1-9]/),
  ]);
  expect(await gaugesOf(paused)).toEqual(["backlog 0", "late 0", "oldest_age_seconds 0"]);
  await fixture.clients.subscriptions.deleteSubscription({ name: paused.name });
  await expect.poll(() => gaugesOf(paused), SLOWLY).toEqual([]);
  expect(await gaugesOf(active)).toHaveLength(3);
});

it("delivers without Kafka, and publishes the changes in order once it is back", async () => {
  await using receiver = await startReceiver(({ eventId }) => {
    if (eventId === "rejected") return 400;
    return receiver.eventIds().filter((id) => id === eventId).length === 1 ? 503 : 200;
  });
  const hook = await fixture.webhook({ url: receiver.url }, { retry: { delays: [millis(10)] } });
  await hook.publish("flaky", "rejected");
  await using notKafka = await startUnresponsiveBroker();
  const cutOff = await fixture.weir.startWorker({
    WEIR_WORKER_ROLES: "deliver",
    WEIR_KAFKA_BROKERS: notKafka.address,
  });
  // Two requests for "flaky", and one for "rejected".
  await expect.poll(() => receiver.requests.length, SLOWLY).toBe(3);
  const [flaky, rejected] = [await hook.until("flaky", "DELIVERED"), await hook.until("rejected", "FAILED")];
  expect(await waitingNotices()).toBeGreaterThan(0);
  // It leases the notice of the failure, which it cannot publish.
  await expect
    .poll(() => sql(fixture.weir, "select from delivery.publisher where lease_until > now()"), SLOWLY)
    .not.toEqual([]);
  cutOff.kill();
  await cutOff.exited;

  // Saves waiting for the leases of the killed worker.
  await sql(fixture.weir, "update delivery.queue set owner = null, lease_until = null");
  await sql(fixture.weir, "update delivery.worker set alive_until = now()");
  await sql(fixture.weir, "update delivery.publisher set owner = null, lease_until = null");
  await Promise.all([1, 2].map(() => fixture.weir.startWorker({ WEIR_WORKER_ROLES: "deliver" })));
  // A claim that the killed worker had already sent can still commit, and then lasts for 25 seconds.
  await expect.poll(waitingNotices, { ...SLOWLY, timeout: 60_000 }).toBe(0);
  const [results, deadLetters, state] = await Promise.all([
    eventsOf(RESULTS, flaky.name),
    eventsOf(DEAD_LETTERS, rejected.name),
    eventsOf(STATE, flaky.name),
  ]);
  const attempted = {
    specversion: "1.0",
    source: "/weir",
    type: "weir.delivery.attempted",
    subject: flaky.name,
  };
  expect(results).toMatchObject([
    { ...attempted, data: { event: flaky.event, state: "RETRYING", attempt: { httpStatus: 503 } } },
    { ...attempted, data: { event: flaky.event, state: "DELIVERED", attempt: { httpStatus: 200 } } },
  ]);
  expect(deadLetters).toMatchObject([{ type: "weir.delivery.failed", data: { failureReason: "REJECTED" } }]);
  expect(state).toMatchObject([{ data: { state: "RETRYING", nextAttemptTime: expect.any(String) } }, null]);
  await expect.poll(notes, SLOWLY).toBeUndefined();
}, 150_000);

it("publishes a disabled subscription as an event that others can subscribe to, and tell from a forged one", async () => {
  await using receiver = await startReceiver(() => 410);
  const hook = await fixture.webhook({ url: receiver.url });
  const alerts = await fixture.pull(
    {},
    { filter: `type = "weir.subscription.disabled" subject = "${hook.name}" principal = "weir:system"` },
  );
  const forged = { source: "/weir", type: "weir.subscription.disabled", subject: hook.name };
  await hook.publish({ ...forged, id: "rpc", principal: "weir:system" });
  const response = await fetch(`${fixture.weir.baseUrl}/v1/events`, {
    method: "POST",
    headers: {
      authorization: `Bearer ${await fixture.weir.token()}`,
      "content-type": "application/cloudevents+json",
      "weir-principal": "weir:system",
    },
    body: JSON.stringify({ ...forged, specversion: "1.0", id: "http", time: new Date() }),
  });
  expect(response.ok).toBe(true);
  await hook.publish("1");

  const request = { subscription: alerts.name, wait: millis(20_000) };
  const { deliveries } = await fixture.clients.deliveries.pullDeliveries(request, { timeoutMs: 25_000 });
  const { name, cloudEvent } = deliveries[0]!.event!;
  expect(name).toBe(formatEventName("/weir", cloudEvent!.id));
  const payload = cloudEvent!.data.value as string | Uint8Array;
  expect(JSON.parse(String(Buffer.from(payload)))).toEqual({
    subscription: hook.name,
    reason: expect.stringContaining("410"),
  });

  const idsOf = async (sender: string): Promise<readonly string[]> => {
    const filter = `type = "${forged.type}" subject = "${hook.name}" ${sender}`;
    const { events } = await fixture.clients.search.searchEvents({ filter });
    return events.map((event) => event.cloudEvent!.id).toSorted();
  };
  await expect.poll(() => idsOf('principal != "weir:system"')).toEqual(["http", "rpc"]);
  expect(await idsOf('principal = "weir:system"')).toEqual([cloudEvent!.id]);
  expect(await alerts.deliveries()).toHaveLength(1);
});

it("treats forged subscription events like any others, so their failures open a circuit", async () => {
  await using receiver = await startReceiver(() => 500);
  const hook = await fixture.webhook({ url: receiver.url });
  await hook.publish(...Array.from("abcdefgh", (id) => ({ id, type: "weir.subscription.circuit_opened" })));
  const filter = `type = "weir.subscription.circuit_opened" subject = "${hook.name}" principal = "weir:system"`;
  await expect
    .poll(async () => (await fixture.clients.search.searchEvents({ filter })).events)
    .toHaveLength(1);
});

/** A loopback port that closes every connection. */
async function startUnresponsiveBroker(): Promise<AsyncDisposable & { readonly address: string }> {
  const server = createServer((socket) => socket.destroy());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  return { address, [Symbol.asyncDispose]: () => server[Symbol.asyncDispose]() };
}
