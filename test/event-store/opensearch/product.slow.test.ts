/** @module-tag kafka */
import { readFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";

import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { readSizes } from "#event-store/opensearch/maintenance/usage.ts";
import { setUpOpenSearch } from "#event-store/opensearch/setup.ts";
import { type Database } from "#postgres/db/pool.ts";
import { listIndices } from "#event-store/opensearch/catalog/indices.ts";
import { USES_OPENSEARCH } from "#event-store/installation.ts";

import { type Child } from "../../../dev/process/child.ts";
import { checkStore } from "#event-store/diagnose.ts";
import {
  type DeliveryFixture,
  startDeliveryFixture,
  type TestSubscription,
} from "../../deliveries/fixture.ts";
import { readStatus } from "../../cli/status.ts";
import { type Receiver, startReceiver } from "../../deliveries/receiver.ts";
import { erase, rewind, textOf } from "../../erasures/fixture.ts";
import { createProxy, openDatabase, type Proxy } from "../../postgres/fixture.ts";
import { rejectionOf } from "../../server/clients.ts";
import { sketch, toMessage } from "../../server/events.ts";
import { silentLogger } from "../../support/logger.ts";
import { checkOutReleased, RELEASES } from "../../upgrade/released.ts";
import { useOpenSearch } from "./fixture.ts";

const suite = useOpenSearch();
const stack = new AsyncDisposableStack();
let db: Database;
let proxy: Proxy;
let receiver: Receiver;
let fixture: DeliveryFixture;
let worker: Child;

beforeAll(async () => {
  db = stack.use(openDatabase(suite.url, { settings: USES_OPENSEARCH }));
  await setUpOpenSearch(suite.cluster, db, silentLogger);
  proxy = stack.use(await createProxy(suite.cluster.config.urls[0]!));
  receiver = stack.use(await startReceiver());
  const env = { ...suite.cluster.env, WEIR_OPENSEARCH_URL: proxy.url };
  fixture = stack.use(await startDeliveryFixture({ databaseUrl: suite.url, workers: false, env }));
  worker = await fixture.weir.startWorker();
});
afterAll(() => stack.disposeAsync());

const logOf = ({ logFile }: Child): string => readFileSync(logFile, "utf8");

async function count(table: string): Promise<number> {
  return (await db.pool.query<{ count: number }>(`select count(*)::int from ${table}`)).rows[0]!.count;
}

/** Returns once Kafka has the event. */
async function send({ source }: TestSubscription, id: string): Promise<void> {
  await fixture.clients.ingest.createEvent({ event: toMessage(sketch({ source, id })) });
}

async function search({ source }: TestSubscription): Promise<readonly string[]> {
  const { events } = await fixture.clients.search.searchEvents({ filter: `source = "${source}"` });
  return events.map(({ cloudEvent }) => cloudEvent!.id).toSorted();
}

async function audit(): Promise<Record<"stored" | "unaccounted" | "contradicted", number>> {
  const partitions = await Array.fromAsync(fixture.clients.accounting.auditLog({}));
  const sum = (field: "stored" | "unaccounted" | "contradicted"): number =>
    partitions.reduce((total, each) => total + Number(each[field]), 0);
  return { stored: sum("stored"), unaccounted: sum("unaccounted"), contradicted: sum("contradicted") };
}

/** What `weir doctor` finds wrong with the store, under the suite's settings with these changes. */
async function problems(changes: object = {}): Promise<readonly string[]> {
  const opensearch = { cluster: { ...suite.cluster.config, ...changes } };
  const findings = await checkStore({ database: { url: suite.url } as never, opensearch });
  return findings.filter(({ status }) => status === "problem").map(({ message }) => message);
}

function requestsFor(eventId: string): readonly unknown[] {
  return receiver.requests
    .filter((each) => each.eventId === eventId)
    .map(({ headers }) => headers["webhook-id"]);
}

test("an event is found as soon as it is stored, and delivered, without a row in PostgreSQL", async () => {
  const [webhook, queue] = [await fixture.webhook({ url: receiver.url }), await fixture.pull()];
  const event = { id: "first", time: new Date().toISOString(), data: "payload" };
  await webhook.publish(event, event);
  expect(await search(webhook)).toEqual(["first"]);
  await webhook.until("first", "DELIVERED");
  expect(String(receiver.requests[0]!.body)).toContain(btoa("payload"));
  const name = `events/${encodeURIComponent(webhook.source)}:first`;
  const { stations } = await fixture.clients.search.getEventJourney({ name });
  expect(stations.map(({ station }) => station.case)).toEqual(
    expect.arrayContaining(["stored", "duplicate", "fannedOut"]),
  );

  await queue.publish("pulled");
  const { deliveries } = await fixture.clients.deliveries.pullDeliveries({ subscription: queue.name });
  expect(deliveries).toMatchObject([{ event: { cloudEvent: { id: "pulled" } } }]);
  expect(await audit()).toEqual({ stored: 2, unaccounted: 0, contradicted: 0 });
  expect([await count("events.event"), await count("events.timeless_key")]).toEqual([0, 0]);
});

test("a tail starts with the last match, and follows new events without their duplicates", async () => {
  const queue = await fixture.pull();
  await queue.publish("old");
  const request = { filter: `source = "${queue.source}"`, start: { case: "last", value: 1 } } as const;
  const ending = new AbortController();
  const ids: string[] = [];
  const repeated = { id: "new", time: new Date().toISOString() };
  for await (const { message } of fixture.clients.tail.tailEvents(request, { signal: ending.signal })) {
    if (message.case !== "batch") continue;
    ids.push(...message.value.events.map(({ cloudEvent }) => cloudEvent!.id));
    if (ids.at(-1) === "old") await queue.publish(repeated, repeated);
    else if (ids.at(-1) === "new") await queue.publish("last");
    else break;
  }
  ending.abort();
  expect(ids).toEqual(["old", "new", "last"]);
});

test("while the cluster is unreachable, ingest continues, and storing and delivering wait", async () => {
  const [webhook, queue] = [await fixture.webhook({ url: receiver.url }), await fixture.pull()];
  await fixture.clients.subscriptions.pauseSubscription({ name: webhook.name });
  await webhook.publish("before");
  await queue.publish("waiting");
  await proxy.cut();
  try {
    await fixture.clients.subscriptions.resumeSubscription({ name: webhook.name });
    await send(webhook, "during");
    await expect.poll(() => logOf(worker)).toMatch(/OpenSearch.*A partition cannot be consumed/);
    await expect.poll(() => logOf(worker)).toMatch(/OpenSearch.*Reading due deliveries/);
    for (const call of [
      () => search(webhook),
      () => fixture.clients.deliveries.pullDeliveries({ subscription: queue.name }),
    ]) {
      expect(await rejectionOf(call())).toMatchObject({
        reason: "DATABASE_UNAVAILABLE",
        message: expect.stringContaining("OpenSearch is unavailable"),
      });
    }
    expect(await count("delivery.delivery where state = 'FAILED'")).toBe(0);
    const page = (path: string) => fetch(`${fixture.weir.baseUrl}/${path}`);
    await expect
      .poll(async () => (await page("readyz")).json())
      .toMatchObject({
        status: "partial",
        dependencies: { opensearch: { ready: false }, postgresql: { ready: true } },
        services: { "weir.v1.IngestService": { ready: true }, "weir.v1.SearchService": { ready: false } },
      });
    expect(await (await page("metrics")).text()).toMatch(
      /^weir_opensearch_status\{status="unreachable".*\} 1$/m,
    );
    expect(await problems({ urls: [proxy.url] })).toEqual([expect.stringContaining("Cannot connect")]);
  } finally {
    await proxy.restore();
  }
  await expect.poll(() => requestsFor("during")).toHaveLength(1);
  expect((await webhook.until("before", "DELIVERED")).attempts).toHaveLength(1);
  expect(await count("consumer.dead_letter")).toBe(0);
});

test("while the disk is full, storing waits", async () => {
  const queue = await fixture.pull();
  await queue.publish("room");
  const block = (isFull: boolean) =>
    suite.cluster.request({
      method: "PUT",
      path: `/${suite.cluster.config.indexPrefix}-*/_settings`,
      // The block that a full disk sets would be lifted by the cluster, which has room.
      body: { "index.blocks.write": isFull },
    });
  expect(await problems()).toEqual([]);
  expect(await problems({ replicas: 1 })).toEqual([expect.stringContaining("Data nodes: 1")]);
  expect(await problems({ indexPrefix: "other" })).toEqual([
    expect.stringContaining("no process would start"),
  ]);
  await block(true);
  await send(queue, "no-room");
  await expect.poll(() => logOf(worker)).toMatch(/cluster_block_exception.*A partition cannot be consumed/);
  expect(await search(queue)).toEqual(["room"]);
  expect(await problems()).toEqual([expect.stringContaining("reject writes")]);
  await block(false);
  await expect.poll(() => search(queue)).toEqual(["no-room", "room"]);
  expect(await count("consumer.dead_letter")).toBe(0);
});

test("after PostgreSQL is restored, lost deliveries are made again under the same webhook-id", async () => {
  const webhook = await fixture.webhook({ url: receiver.url });
  await webhook.publish("kept");
  await webhook.until("kept", "DELIVERED");
  await db.pool.query(`
    create table public.checkpoint as table consumer.checkpoint;
    create table public.committed as table events.committed_offsets;
    create table public.listed as table events.opensearch_index`);
  await webhook.publish({ id: "lost", time: new Date(Date.now() - 40 * 86_400_000).toISOString() });
  await webhook.until("lost", "DELIVERED");
  const before = await audit();
  await db.pool.query(`
    update consumer.checkpoint as now set next_offset = old.next_offset, high_water = old.high_water, batches = old.batches
    from public.checkpoint as old where old.partition = now.partition;
    delete from events.committed_offsets;
    insert into events.committed_offsets table public.committed;
    delete from events.opensearch_index where id not in (select id from public.listed);
    delete from delivery.attempt where delivery in (select id from delivery.delivery where event_id = 'lost');
    delete from delivery.delivery where event_id = 'lost'`);

  await expect.poll(() => requestsFor("lost")).toHaveLength(2);
  expect(new Set(requestsFor("lost")).size).toBe(1);
  expect(requestsFor("kept")).toHaveLength(1);
  expect(await audit()).toEqual(before);
});

test("after the cluster has lost its indices, the audit names the offsets, and a rewind stores them without deliveries", async () => {
  const earlier = await fixture.pull();
  await earlier.publish("a", { id: "b", subject: "forgotten" });
  expect((await erase(fixture.clients, 'subject = "forgotten"')).counts).toMatchObject({ events: 1n });
  // This subscription would get every event that a rewind took for new.
  const later = await fixture.pull({}, { filter: `source = "${earlier.source}"` });
  const { stored } = await audit();
  await suite.cluster.deleteIndices();
  expect(await rejectionOf(search(earlier))).toMatchObject({ reason: "DATABASE_UNAVAILABLE" });
  const problems = async () => (await readStatus(fixture.weir)).problems;
  await expect
    .poll(problems, { timeout: 30_000 })
    .toHaveProperty("indices", expect.stringContaining("--accept-loss"));

  await setUpOpenSearch(suite.cluster, db, silentLogger, { acceptLoss: true });
  expect(await problems()).not.toHaveProperty("indices");
  expect(await audit()).toEqual({ stored: 0, unaccounted: stored, contradicted: 0 });
  const partitions = await Array.fromAsync(fixture.clients.accounting.auditLog({}));
  expect(partitions.flatMap((each) => each.unaccountedRanges)).toContainEqual(
    expect.objectContaining({ from: 0n }),
  );

  await rewind(fixture.clients);
  await expect.poll(audit).toEqual({ stored, unaccounted: 0, contradicted: 0 });
  await earlier.publish("c");
  expect(await search(earlier)).toEqual(["a", "b", "c"]);
  expect(textOf(await fixture.clients.search.searchEvents({}))).not.toContain("forgotten");
  expect(await later.deliveries()).toMatchObject([{ event: expect.stringMatching(/:c\b/) }]);
});

test("retention deletes an expired index, and a delivery that waits still gets its event", async () => {
  const queue = await fixture.pull();
  await queue.publish({ id: "old", time: new Date(Date.now() - 80 * 86_400_000).toISOString() }, "new");
  const [oldest] = await listIndices(db.pool);
  const settings = { WEIR_WORKER_ROLES: "maintain", WEIR_RETENTION: "7d", WEIR_RETENTION_DROP: "true" };
  const maintainer = await fixture.weir.startWorker(settings);
  await expect
    .poll(async () => (await readSizes(suite.cluster)).map(({ index }) => index).join())
    .not.toContain(oldest!.name);
  await maintainer.stop();
  expect(await search(queue)).toEqual(["new"]);
  const { deliveries } = await fixture.clients.deliveries.pullDeliveries({ subscription: queue.name });
  expect(deliveries.map(({ event }) => event!.cloudEvent!.id).toSorted()).toEqual(["new", "old"]);
  expect(await audit()).toMatchObject({ unaccounted: 0, contradicted: 0 });
});

test("a worker with another store exits, and one of Weir 0.2 neither stores nor fails a delivery", async () => {
  const webhook = await fixture.webhook({ url: receiver.url });
  await fixture.clients.subscriptions.pauseSubscription({ name: webhook.name });
  await webhook.publish("queued");
  await worker.stop();
  await fixture.clients.subscriptions.resumeSubscription({ name: webhook.name });
  await send(webhook, "unstored");

  const mistaken = await fixture.weir.startWorker({ WEIR_OPENSEARCH_URL: "" });
  expect(await mistaken.exited).toMatchObject({ code: 1 });
  expect(logOf(mistaken)).toContain("keeps its events in OpenSearch. Set WEIR_OPENSEARCH_URL.");

  using released = await checkOutReleased(RELEASES["0.2.0"]);
  const old = await fixture.weir.startWorker({}, released.root);
  await expect.poll(() => logOf(old)).toMatch(/keeps its events in OpenSearch.*cannot be consumed/);
  await expect.poll(() => logOf(old)).toMatch(/deliver.*keeps its events in OpenSearch/);
  await old.stop();
  expect(await count("events.event")).toBe(0);
  expect((await webhook.delivery("queued")).state).toBe(DeliveryState.PENDING);

  worker = await fixture.weir.startWorker();
  await expect.poll(() => [...requestsFor("queued"), ...requestsFor("unstored")]).toHaveLength(2);
}, 120_000);
