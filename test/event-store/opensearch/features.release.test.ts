/** @module-tag kafka */
import { randomUUID } from "node:crypto";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { Code } from "@connectrpc/connect";
import { afterAll, beforeAll, expect, test } from "vitest";

import { formatEventName } from "#core/event-name.ts";
import { NoDeliveryReason, RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";
import { type Event } from "#gen/weir/v1/event_pb.ts";
import { Summary } from "#gen/weir/v1/search_pb.ts";
import { encodeDocument, type Source, toDocument } from "#event-store/opensearch/document.ts";
import { createOpenSearchMaintenance } from "#event-store/opensearch/index.ts";
import { readSizes } from "#event-store/opensearch/maintenance/usage.ts";
import { setUpOpenSearch } from "#event-store/opensearch/setup.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { toPlainEvent } from "../../../sdk/cloudevents/plain-event.ts";
import { requestStats } from "../../../sdk/stats/stats.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../../support/deliveries/fixture.ts";
import { untilCompleted } from "../../support/deliveries/recovery.ts";
import { startReceiver } from "../../support/deliveries/receiver.ts";
import { eraseContaining, expectSpellingsErased } from "../../support/erasures/containing-cases.ts";
import { erase, rewind, textOf } from "../../support/erasures/fixture.ts";
import { type Clients, rejectionOf } from "../../support/server/clients.ts";
import {
  expectConflictReplayed,
  expectConflictsErased,
  expectKeysKept,
} from "../../support/server/conflict-cases.ts";
import { publish } from "../../support/server/poison.ts";
import { silentLogger } from "../../support/logger.ts";
import { createTenantClients } from "../../support/tenants.ts";
import { openTail, type Tail } from "../../support/server/tenant-installation.ts";
import { createSubscriber, PULL } from "../../support/deliveries/subscriber.ts";
import { startConfirmedWorker } from "../../support/retention.ts";
import { useOpenSearch } from "./fixture.ts";

// Tenants, erasure and retention through a real server and worker. Their own suites run on PostgreSQL.

const suite = useOpenSearch();
let fixture: DeliveryFixture;
let clients: Clients;

beforeAll(async () => {
  await setUpOpenSearch(suite.cluster, suite.db, silentLogger);
  fixture = await startDeliveryFixture({ databaseUrl: suite.url, env: suite.cluster.env });
  ({ clients } = fixture);
});
afterAll(() => fixture[Symbol.asyncDispose]());

const idsOf = (events: readonly (Event | undefined)[]): string[] =>
  events.map((event) => event!.cloudEvent!.id).toSorted();

async function read(tail: Tail, count: number): Promise<readonly Event[]> {
  const events: Event[] = [];
  while (events.length < count) events.push(...(await tail.take(1))[0]!.events);
  return events;
}

/** An event with a text in its subject, an extension and its payload. */
function about(text: string, id: string): Record<string, string> {
  const data = JSON.stringify({ [text]: text });
  return { id, subject: text, note: text, datacontenttype: "application/json", data };
}

test("a tenant searches, tails, exports, traces and backfills only its own events of public types", async () => {
  await clients.eventTypes.updateEventType({ eventType: { name: "eventTypes/paid", public: true } });
  const acme = await createTenantClients(fixture.weir, "acme");
  await expect.poll(async () => (await acme.eventTypes.listEventTypes({})).eventTypes).toHaveLength(1);
  const all = await fixture.pull();
  using live = await openTail(acme);
  await all.publish(
    { id: "private", type: "audited", tenant: "acme" },
    { id: "foreign", type: "paid", tenant: "globex" },
    { id: "nobody's", type: "paid" },
  );
  await all.publish({ id: "own", type: "paid", tenant: "acme" });
  using fromHistory = await openTail(acme, { start: { case: "last", value: 10 } });

  const { events, total } = await acme.search.searchEvents({});
  const exported = (await Array.fromAsync(acme.search.exportEvents({}))).flatMap((each) => each.events);
  for (const seen of [events, exported, await read(live, 1), await read(fromHistory, 1)])
    expect(idsOf(seen)).toEqual(["own"]);
  expect(total!.count).toBe(1n);
  expect(
    await requestStats(
      { search: acme.search, toEvent: toPlainEvent },
      { filter: "NOT data.test = true", by: ["id"] },
    ),
  ).toMatchObject({
    groups: [{ key: ["own"], count: 1 }],
  });
  const journey = (id: string) => acme.search.getEventJourney({ name: formatEventName(all.source, id) });
  expect((await journey("own")).stations.map(({ station }) => station.case)).toContain("stored");
  for (const id of ["private", "foreign"])
    expect(await rejectionOf(journey(id))).toMatchObject({ code: Code.NotFound });

  const created = await acme.subscriptions.createSubscription({
    subscriptionId: "late",
    subscription: { destination: { case: "pull", value: {} } },
  });
  const subscription = created.subscription!.name;
  const backfill = { subscription, mode: RecoveryMode.MISSING, since: timestampFromMs(0) };
  expect((await acme.deliveries.recoverDeliveries(backfill)).recovery!.counts).toMatchObject({ created: 1n });
  await acme.deliveries.recoverDeliveries({ ...backfill, dryRun: false });
  const pull = async () => (await acme.deliveries.pullDeliveries({ subscription })).deliveries;
  await expect.poll(async () => idsOf((await pull()).map(({ event }) => event))).toEqual(["own"]);
});

test("deliveries are cancelled by a filter on their events, and that is undone", async () => {
  const queue = await fixture.pull();
  const order = (id: string) => ({ id, data: `{"customer":"${id}"}`, datacontenttype: "application/json" });
  await queue.publish(order("a"), order("b"));
  const request = { subscription: queue.name, filter: 'data.customer = "a"', dryRun: false };
  const cancel = await untilCompleted(
    clients,
    (await clients.deliveries.cancelDeliveries(request)).recovery!,
  );
  expect(cancel.counts).toMatchObject({ cancelled: 1n });
  await queue.until("a", "CANCELLED");
  await clients.deliveries.recoverDeliveries({
    ...request,
    mode: RecoveryMode.UNDO_CANCEL,
    failedSince: cancel.startTime,
  });
  await queue.until("a", "PENDING");
});

test("a missing delivery is explained, but not to a tenant who may not see the event", async () => {
  await clients.eventTypes.updateEventType({ eventType: { name: "eventTypes/paid", public: true } });
  const tenant = await createSubscriber(fixture, "gid://shop/1");
  const all = await fixture.pull();
  const own = { type: "paid", tenant: tenant.id, datacontenttype: "application/json" };
  await all.publish({ ...own, id: "early", data: '{"zip":90210}' });
  await tenant.subscribe({ ...PULL, filter: "data.zip = 90210" });
  await all.publish(
    { ...own, id: "number", data: '{"zip":90210}' },
    { ...own, id: "text", data: '{"zip":"90210"}' },
    { ...own, id: "gone", subject: "gone", data: "{}" },
    { id: "foreign", type: "paid", tenant: "globex" },
  );
  await erase(clients, "subject = gone");
  const explain = (id: string, { deliveries }: Pick<Clients, "deliveries"> = tenant) =>
    deliveries.explainDelivery({ subscription: tenant.main, event: formatEventName(all.source, id) });

  expect((await explain("number")).delivery).toMatchObject({ eventType: "paid" });
  expect((await explain("text")).message).toContain('data.zip is the text "90210", not a number');
  expect((await explain("early")).reason).toBe(NoDeliveryReason.LATER_SUBSCRIPTION);
  expect((await explain("gone")).reason).toBe(NoDeliveryReason.EVENT_ERASED);
  expect((await explain("foreign", clients)).reason).toBe(NoDeliveryReason.OTHER_TENANT);
  expect(await rejectionOf(explain("foreign"))).toMatchObject({ code: Code.NotFound });

  // Weir 0.3 indexed an event with such a tenant id without its tenant.
  const { hits } = await suite.cluster.request<{
    hits: { hits: { _index: string; _id: string; _source: Source }[] };
  }>({
    method: "POST",
    path: `/${suite.cluster.config.indexPrefix}-*/_search`,
    body: { query: { term: { id: "early" } } },
  });
  const { _index, _id, _source } = hits.hits[0]!;
  const body = { ...(JSON.parse(encodeDocument(toDocument(_source))) as object), tenant: undefined };
  await suite.cluster.request({
    method: "PUT",
    path: `/${_index}/_doc/${_id}`,
    query: { refresh: true },
    body,
  });
  expect((await explain("early", clients)).message).toMatch(/would not send it either.*belongs to no tenant/);
});

test("an erased text is in no document, response, tail or dead letter, even after a rewind", async () => {
  const marker = `marker${randomUUID().replaceAll("-", "")}`;
  const queue = await fixture.pull();
  const ofQueue = { filter: `source = "${queue.source}"`, withData: true };
  // This tail keeps the events in the server's memory.
  using live = await openTail(clients, ofQueue);
  await queue.publish(
    { ...about(marker, "erased"), type: "told" },
    { ...about("bob", "kept"), type: "told" },
  );
  await publish(fixture.weir, [{ value: Buffer.from(`{"specversion":"1.0","id":"${marker}"`) }]);
  const deadLetters = async () => (await clients.deadLetters.listDeadLetters({})).deadLetters;
  await expect.poll(deadLetters).toHaveLength(1);
  expect(textOf(await read(live, 2))).toContain(marker);

  const { counts } = await eraseContaining(clients, { text: marker });
  expect(counts).toMatchObject({ events: 1n, deadLetters: 1n, cancelledDeliveries: 1n });
  await rewind(clients);
  using resumed = await openTail(clients, { ...ofQueue, start: { case: "cursor", value: live.cursor } });
  const { search, deliveries, eventTypes } = clients;
  const path = `/${suite.cluster.config.indexPrefix}-*/_search`;
  const withPayloads = [
    await read(resumed, 2),
    await search.searchEvents({ ...ofQueue, summaries: [Summary.FACETS], withPreview: true }),
    await Array.fromAsync(search.exportEvents({})),
    await deliveries.pullDeliveries({ subscription: queue.name }),
    await eventTypes.inferSchema({ name: "eventTypes/told" }),
    await suite.cluster.request({ method: "GET", path, query: { size: 1_000 } }),
  ];
  for (const text of withPayloads.map(textOf)) {
    expect(text).toContain("bob");
    expect(text).not.toContain(marker);
  }
  expect((await search.searchEvents({ filter: marker })).events).toEqual([]);
  expect(
    await requestStats({ search, toEvent: toPlainEvent }, { filter: `${ofQueue.filter} subject:*` }),
  ).toMatchObject({
    count: 1,
    possiblyErased: 1,
  });
  expect(await deadLetters()).toEqual([]);
});

test("a conflict becomes a dead letter, which can be replayed and erased", async () => {
  await expectConflictReplayed(fixture);
  await expectKeysKept(fixture);
  await expectConflictsErased(fixture);
});

test("an erasure by text finds it however it is written, and spares longer addresses", () =>
  expectSpellingsErased(fixture));

test("an expired event is kept for its delivery, can be erased there, and does not come back", async () => {
  const queue = await fixture.pull();
  const time = new Date(Date.now() - 80 * 86_400_000).toISOString();
  await queue.publish({ ...about("carol", "held"), time }, { ...about("dave", "erased"), time }, "new");
  const stored = async () =>
    idsOf((await clients.search.searchEvents({ filter: `source = "${queue.source}"` })).events);
  const maintainer = await startConfirmedWorker(fixture.weir, {
    WEIR_WORKER_ROLES: "maintain",
    WEIR_RETENTION: "7d",
    WEIR_RETENTION_DROP: "false",
    WEIR_RETENTION_GRACE: "0s",
  });
  await expect.poll(stored).toEqual(["new"]);
  await expect
    .poll(() => readSizes(suite.cluster))
    .toContainEqual(expect.objectContaining({ hasAlias: false }));
  await maintainer.stop();
  expect(
    await requestStats(
      { search: clients.search, toEvent: toPlainEvent },
      { filter: `source = "${queue.source}" time >= "${time}"` },
    ),
  ).toMatchObject({
    count: 1,
    complete: false,
  });

  const { stations } = await clients.search.getEventJourney({ name: formatEventName(queue.source, "held") });
  expect(stations.map(({ station }) => station)).toContainEqual({
    case: "expired",
    value: expect.objectContaining({ held: true }),
  });
  expect((await erase(clients, "subject = dave")).counts).toMatchObject({
    events: 1n,
    detachedPartitions: 1n,
  });
  await rewind(clients);
  expect(await stored()).toEqual(["new"]);
  const plan = await clients.deliveries.cancelDeliveries({ subscription: queue.name, filter: "id != new" });
  expect(plan.recovery!.counts).toMatchObject({ cancelled: 1n });
  const { deliveries } = await clients.deliveries.pullDeliveries({ subscription: queue.name });
  expect(idsOf(deliveries.map(({ event }) => event))).toEqual(["held", "new"]);
  expect(textOf(deliveries)).toContain("carol");
  const partitions = await Array.fromAsync(clients.accounting.auditLog({}));
  const sum = (field: "expired" | "unaccounted"): bigint =>
    partitions.reduce((total, each) => total + each[field], 0n);
  expect([sum("expired"), sum("unaccounted")]).toEqual([2n, 0n]);
});

test("a failed webhook is announced although its event has Weir's source, but the announcement's own is not", async () => {
  await using receiver = await startReceiver(() => 400);
  const hook = await fixture.webhook({ url: receiver.url });
  const subscription = { name: hook.name, filter: `subject = "${hook.name}"` };
  await clients.subscriptions.updateSubscription({ subscription });
  await hook.publish({ id: "a", source: "/weir", subject: hook.name });
  const failed = "select from delivery.delivery where source = '/weir' and state = 'FAILED'";
  await expect.poll(async () => (await suite.db.pool.query(failed)).rowCount).toBe(2);
  expect(await hook.notices("delivery_failed")).toMatchObject([{ count: 1 }]);
  expect(
    (await suite.db.pool.query("select from delivery.failure_summary where unreported > 0")).rows,
  ).toEqual([]);
});

test("maintenance merges away an erased document, however small a part of its segment it is", async () => {
  const queue = await fixture.pull();
  await queue.publish(about("erin", "erased"), ...Array.from({ length: 100 }, (_, n) => `kept-${n}`));
  await erase(clients, "subject = erin");
  const replaced = async () =>
    (await readSizes(suite.cluster)).some((each) => each.hasAlias && each.replaced > 0);
  expect(await replaced()).toBe(true);
  const options = { ...suite, telemetry: createTelemetry(silentLogger), log: silentLogger };
  const expunge = createOpenSearchMaintenance(options).tasks.find(({ name }) => name.includes("expunging"))!;
  // OpenSearch keeps a replaced document until it next renews its retention leases, which it does every 30 s.
  await expect
    .poll(() => expunge.run(new Date(), new AbortController().signal).then(replaced), {
      interval: 2_000,
      timeout: 150_000,
    })
    .toBe(false);
}, 200_000);
