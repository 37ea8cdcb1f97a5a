import { afterAll, beforeAll, expect, test, vi } from "vitest";

import { encodeRecord } from "#event-log/record.ts";
import { createTelemetry } from "#runtime/telemetry.ts";
import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";

import { runCli } from "../support/cli/status.ts";
import {
  type DeliveryFixture,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { type Receiver, startReceiver } from "../support/deliveries/receiver.ts";
import { EXTREME_TIMES } from "../support/event-store/filter-values.ts";
import { silentLogger } from "../support/logger.ts";
import { openLogOf } from "../support/event-log.ts";
import { sketchEvent } from "../support/postgres/fixture.ts";
import { startConfirmedWorker } from "../support/retention.ts";
import { type Clients, createClients } from "../support/server/clients.ts";

// Ingest rejects these times, but other producers can write them to Kafka.

const soon = { timeout: 30_000, interval: 100 };

let fixture: DeliveryFixture;
let receiver: Receiver;
let webhook: TestSubscription;
/** Unlike the binary format, JSON cannot carry a time outside the years 0001 to 9999. */
let json: Clients;
beforeAll(async () => {
  // Before 1892, this zone's offset is not a whole number of minutes.
  fixture = await startDeliveryFixture({ env: { TZ: "Europe/Brussels" } });
  receiver = await startReceiver();
  webhook = await fixture.webhook({ url: receiver.url });
  const { baseUrl, topic } = fixture.weir;
  json = createClients(baseUrl, await fixture.weir.token(), "Connect JSON");
  await using eventLog = await openLogOf(fixture.weir);
  await using telemetry = createTelemetry(silentLogger);
  await using producer = eventLog.createProducer({
    topics: [{ name: topic, maxMessageBytes: 1_000_000 }],
    telemetry,
  });
  await producer.ready;
  for (const [index, time] of EXTREME_TIMES.entries()) {
    const event = sketchEvent({ source: webhook.source, id: `e${index}`, offset: 0n, time });
    await producer.publish(encodeRecord({ ...event, acceptTime: Date.now() }, topic, 3));
  }
  const delivered = async () =>
    (await webhook.deliveries()).filter(({ state }) => state === DeliveryState.DELIVERED);
  await vi.waitUntil(async () => (await delivered()).length === EXTREME_TIMES.length, soon);
}, 120_000);
afterAll(async () => {
  await fixture[Symbol.asyncDispose]();
  await receiver[Symbol.asyncDispose]();
});

test("an unfiltered search pages through them, and its histogram starts in the year 1", async () => {
  const first = await json.search.searchEvents({ pageSize: 5 });
  const last = await json.search.searchEvents({ pageSize: 5, pageToken: first.nextPageToken });
  expect([...first.events, ...last.events].map(({ cloudEvent }) => cloudEvent!.id)).toEqual(
    EXTREME_TIMES.map((_, index) => `e${index}`).toReversed(),
  );
  expect(first.missing).toEqual([]);
  expect(first.histogram!.buckets[0]).toMatchObject({ startTime: { seconds: -62_135_596_800n }, count: 2n });
});

test("webhooks, deliveries, a tail and the CLI keep their times", async () => {
  expect((await json.deliveries.listDeliveries({ parent: webhook.name })).deliveries).toHaveLength(6);
  const sent = JSON.stringify(receiver.requests.map(({ headers, body }) => [headers, String(body)]));
  for (const time of EXTREME_TIMES) expect(sent).toContain(time);

  const tail = json.tail.tailEvents({ start: { case: "last", value: 6 } }, { timeoutMs: 30_000 });
  const tailed: string[] = [];
  for await (const { message } of tail) {
    if (message.case === "batch")
      tailed.push(...message.value.events.map(({ cloudEvent }) => cloudEvent!.id));
    if (tailed.length === 6) break;
  }
  expect(tailed.toSorted()).toEqual(EXTREME_TIMES.map((_, index) => `e${index}`));

  const [first, last] = ["0001-01-01T00:00:00", "9999-12-31T23:59:59"];
  for (const [text, ...args] of [
    [first, "get", webhook.source, "e0"],
    [last, "get", webhook.source, "e5"],
    [first, "search", "--oldest"],
    ["stored", "where", webhook.source, "e0"],
    ["stored", "where", webhook.source, "e5"],
    [`oldest event: ${first}`, "status"],
  ] as const)
    expect(await runCli(fixture.weir, ...args)).toMatchObject({ stdout: expect.stringContaining(text) });
}, 60_000);

test("retention removes those of the past, whatever the worker's time zone", async () => {
  await webhook.publish({ id: "now", time: new Date().toISOString() });
  await startConfirmedWorker(fixture.weir, {
    WEIR_WORKER_ROLES: "maintain",
    WEIR_RETENTION: "30d",
    WEIR_RETENTION_GRACE: "0s",
    WEIR_RETENTION_DROP: "false",
  });
  const ids = async () => (await json.search.searchEvents({})).events.map(({ cloudEvent }) => cloudEvent!.id);
  await expect.poll(ids, soon).toEqual(["e5", "e4", "now"]);
}, 90_000);
