/** @module-tag both-logs */
import { Code } from "@connectrpc/connect";
import { expect, test } from "vitest";

import { Stage } from "#gen/weir/v1/event_pb.ts";

import { runInProcess } from "../support/cli/command.ts";
import { startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { PULL } from "../support/deliveries/subscriber.ts";
import { rejectionOf } from "../support/server/clients.ts";
import { sql } from "../support/server/poison.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { openTail } from "../support/server/tailing.ts";
import { createTenantClients } from "../support/tenants.ts";

const soon = { timeout: 90_000, interval: 100 };
const RETENTION = { WEIR_RETENTION: "1d", WEIR_RETENTION_GRACE: "0s", WEIR_RETENTION_DROP: "true" };

test("with a retention of one day, old events expire and stay accounted for, and a failed one can be retried", async () => {
  await using receiver = await startReceiver();
  await using fixture = await startDeliveryFixture({ env: { WEIR_WORKER_ROLES: "persist,deliver" } });
  const { weir, clients } = fixture;
  const token = await weir.token();
  const cli = async (...args: string[]) => runInProcess([...args, "--url", weir.baseUrl, "--token", token]);
  const hook = await fixture.webhook({ url: receiver.url });
  const nameOf = (id: string): string => `events/${encodeURIComponent(hook.source)}:${id}`;
  const subscribeToFailed = async (subscriptionId: string): Promise<string> => {
    const subscription = { ...PULL, filter: `source = "${hook.source}" id = failed` };
    return (await clients.subscriptions.createSubscription({ subscriptionId, subscription })).subscription!
      .name;
  };
  const explain = (subscription: string) =>
    clients.deliveries.explainDelivery({ subscription, event: nameOf("failed") });
  const twin = await subscribeToFailed("twin");
  const now = Date.now();
  async function publish(id: string, daysAgo: number) {
    const time = new Date(now - daysAgo * 86_400_000).toISOString();
    const event = toMessage(sketch({ source: hook.source, id, time, tenant: "acme" }, `{"id": "${id}"}`));
    return (await clients.ingest.createEvent({ event, waitFor: Stage.STORED })).receipt!.position!;
  }

  const position = await publish("delivered", 70);
  const duplicate = await publish("delivered", 70);
  await publish("recent", 0);
  for (const id of ["delivered", "recent"]) await hook.until(id, "DELIVERED");
  receiver.respond = () => 400;
  await publish("failed", 70);
  const failed = await hook.until("failed", "FAILED");
  const { delivery: cancelled } = await explain(twin);
  await clients.deliveries.cancelDelivery({ name: cancelled!.name });

  await weir.startWorker({ ...RETENTION, WEIR_WORKER_ROLES: "maintain" });
  await expect.poll(async () => (await hook.deliveries()).length, soon).toBe(2);
  expect((await rejectionOf(clients.search.getEvent({ name: nameOf("failed") }))).code).toBe(Code.NotFound);
  expect((await cli("status")).stdout).toMatch(
    /^storage +ok +[\d.]+ [KM]iB stored, growth a day: .*, oldest event: 2\S+Z\. 1 expired event kept/m,
  );
  const { oldestEventTime } = await clients.accounting.getStorage({});
  expect(Number(oldestEventTime!.seconds)).toBeGreaterThan(Date.now() / 1_000 - 86_400);

  const ofDuplicate = await clients.search.getEventJourney({
    name: nameOf("delivered"),
    position: duplicate,
  });
  expect(ofDuplicate.event).toBeUndefined();
  const unnamed = await rejectionOf(clients.search.getEventJourney({ name: nameOf("unknown") }));
  expect(unnamed.message).toContain("It may have expired");
  const journey = await clients.search.getEventJourney({ name: nameOf("delivered"), position });
  expect(journey.event).toBeUndefined();
  expect(journey).toMatchObject({
    stations: [
      { station: { case: "accepted" } },
      { position: duplicate, station: { case: "duplicate" } },
      { position, station: { case: "expired", value: { held: false } } },
    ],
    unknown: [],
  });
  const { stations } = await clients.search.getEventJourney({ name: nameOf("failed") });
  expect(stations.map(({ station }) => station.case)).toEqual([
    "accepted",
    "expired",
    "fannedOut",
    "delivery",
  ]);
  expect(stations[1]!.station.value).toMatchObject({ held: true });
  expect((await explain(twin)).message).toMatch(/probably had a delivery.* no recovery can send it/);
  expect((await explain(await subscribeToFailed("later"))).message).toMatch(
    /was created after the event.* no recovery can send it/,
  );
  const eventType = { name: `eventTypes/${failed.eventType}`, public: true };
  await clients.eventTypes.updateEventType({ eventType, updateMask: { paths: ["public"] } });
  const [own, other] = [await createTenantClients(weir, "acme"), await createTenantClients(weir, "other")];
  expect((await own.search.getEventJourney({ name: nameOf("failed") })).stations).toMatchObject([
    { station: { case: "accepted" } },
    { station: { case: "expired" } },
  ]);
  expect((await rejectionOf(other.search.getEventJourney({ name: nameOf("failed") }))).code).toBe(
    Code.NotFound,
  );
  const tail = clients.tail.tailEvents({ start: { case: "fromTime", value: { seconds: 1n } } });
  expect((await rejectionOf(tail[Symbol.asyncIterator]().next())).reason).toBe("CURSOR_EXPIRED");

  const [consumer] = (await clients.consumers.listConsumers({})).consumers;
  const target = { case: "earliest", value: {} } as const;
  await clients.consumers.restartConsumer({ name: consumer!.name, target, dryRun: false });
  const progress =
    "select bool_and(generation = 2 and next_offset = high_water) as done from consumer.checkpoint";
  await expect.poll(() => sql(weir, progress), soon).toEqual([{ done: true }]);
  expect((await clients.search.searchEvents({ filter: `source = "${hook.source}"` })).events).toHaveLength(1);
  expect(await hook.deliveries()).toHaveLength(2);
  const audit = JSON.parse((await cli("audit", "--json")).stdout) as {
    unaccounted: number;
    partitions: { expired: number }[];
  };
  expect(audit.unaccounted).toBe(0);
  expect(audit.partitions.reduce((sum, { expired }) => sum + expired, 0)).toBe(2);

  receiver.respond = () => 200;
  await clients.deliveries.retryDelivery({ name: failed.name });
  expect(await hook.until("failed", "DELIVERED")).toMatchObject({ eventType: failed.eventType });
  const [first, retry] = receiver.requests.filter(({ eventId }) => eventId === "failed");
  expect(retry!.body).toEqual(first!.body);
  expect(receiver.requests).toHaveLength(4);
}, 180_000);

test("an event that arrives after its retention period expires no recent cursor, and a tail gets it", async () => {
  await using fixture = await startDeliveryFixture({ env: { WEIR_WORKER_ROLES: "persist" } });
  const { weir, clients } = fixture;
  const cursorNow = async (): Promise<string> => {
    await using tail = await openTail(clients);
    return tail.cursor;
  };
  const publish = (id: string, daysAgo: number) => {
    const time = new Date(Date.now() - daysAgo * 86_400_000).toISOString();
    return clients.ingest.createEvent({ event: toMessage(sketch({ id, time })), waitFor: Stage.STORED });
  };
  // Periods go oldest first, so the removal of this event shows that retention has passed the late one.
  await publish("earlier", 45);
  await sql(weir, "update events.event set receive_time = now() - interval '2 hours'");
  const start = { case: "cursor", value: await cursorNow() } as const;
  await publish("late", 80);
  await weir.startWorker({
    WEIR_RETENTION: "7d",
    WEIR_RETENTION_DROP: "true",
    WEIR_WORKER_ROLES: "maintain",
  });
  await expect.poll(() => sql(weir, "select from events.event where id = 'earlier'"), soon).toEqual([]);
  await using resumed = await openTail(clients, { start });
  expect((await resumed.events(1))[0]!.cloudEvent!.id).toBe("late");
});
