/** @module-tag kafka */
import { afterAll, beforeAll, expect, test } from "vitest";

import { checkStore } from "#event-store/diagnose.ts";
import { findLosses } from "../../../cli/deliveries/verify/doubts.ts";
import { createWeirClient } from "../../../sdk/index.ts";
import { readCompleteness, runCli } from "../../support/cli/status.ts";
import { rejectionOf } from "../../support/server/clients.ts";
import { checkLosses, loseEvents, useOpenSearch } from "./fixture.ts";
import { logOf, type Product, startProduct } from "./product.ts";

const suite = useOpenSearch();
let product: Product;

beforeAll(async () => {
  product = await startProduct(suite);
});
afterAll(() => product[Symbol.asyncDispose]());

/** What `weir doctor` finds wrong with the store, under the suite's settings with these changes. */
async function problems(changes: object = {}): Promise<readonly string[]> {
  const opensearch = { cluster: { ...suite.cluster.config, ...changes } };
  const findings = await checkStore({ database: { url: suite.url } as never, opensearch });
  return findings.filter(({ status }) => status === "problem").map(({ message }) => message);
}

test("an event is found as soon as it is stored, and delivered, without a row in PostgreSQL", async () => {
  const { receiver, fixture, count, search, audit } = product;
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
  const { fixture } = product;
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
  const { proxy, receiver, fixture, worker, count, send, search, requestsFor } = product;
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
    const erasing = fixture.clients.erasures.startErasure({ filter: "id = before" });
    expect(await rejectionOf(erasing)).toMatchObject({ reason: "DATABASE_UNAVAILABLE" });
    await expect
      .poll(() => logOf(fixture.weir.server))
      .toMatch(/StartErasure.*Cannot connect to OpenSearch.*the event store is unavailable/);
    expect(await count("delivery.delivery where state = 'FAILED'")).toBe(0);
    const page = (path: string) => fetch(`${fixture.weir.baseUrl}/${path}`);
    await expect
      .poll(async () => (await page("readyz")).json())
      .toMatchObject({
        status: "partial",
        dependencies: { opensearch: { ready: false }, postgresql: { ready: true } },
        services: { "weir.v1.IngestService": { ready: true }, "weir.v1.SearchService": { ready: false } },
      });
    expect(await fixture.weir.metrics()).toMatch(/^weir_opensearch_status\{status="unreachable".*\} 1$/m);
    expect(await problems({ urls: [proxy.url] })).toEqual([expect.stringContaining("Cannot connect")]);
  } finally {
    await proxy.restore();
  }
  await expect.poll(() => requestsFor("during")).toHaveLength(1);
  expect((await webhook.until("before", "DELIVERED")).attempts).toHaveLength(1);
  expect(await count("consumer.dead_letter")).toBe(0);
});

test("while the disk is full, storing waits", async () => {
  const { fixture, worker, count, send, search } = product;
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

test("a lost event fails the status, the audit and the doctor, until the loss is acknowledged", async () => {
  const { db, fixture } = product;
  const cli = (...args: string[]) => runCli(fixture.weir, ...args);
  const queue = await fixture.pull();
  await queue.publish("vanished");
  const alias = await loseEvents(suite.cluster, "vanished");
  await checkLosses(suite.cluster, db);

  const loss = `OpenSearch has lost 1 stored event from ${alias}`;
  const client = createWeirClient({ baseUrl: fixture.weir.baseUrl, token: await fixture.weir.token() });
  const { findings } = await (await client.admin()).status.getStatus({});
  expect(findings.filter(({ code }) => code === "STORED_EVENTS_LOST")).toMatchObject([
    { detail: expect.stringContaining(loss) },
  ]);
  for (const command of ["status", "audit"])
    expect(await cli(command)).toMatchObject({ code: 1, stdout: expect.stringContaining(loss) });
  expect(await problems()).toEqual([`${loss}.`]);
  const { stderr } = await cli("where", queue.source, "vanished");
  expect(stderr).toContain(loss);
  expect(stderr).not.toContain("All records");
  expect(await findLosses(client)).toEqual([expect.stringContaining(loss)]);
  expect(await readCompleteness(fixture.weir)).toMatchObject({ complete: false, mayBeLost: true });

  const { stdout, stderr: notice } = await cli("audit", "--acknowledge-loss", "--json");
  expect(notice).toContain("Acknowledged the loss of 1 event from");
  // The record is still in Kafka, so its offset stays unaccounted for.
  expect(JSON.parse(stdout)).toMatchObject({ doubts: [], indexLosses: [], unaccounted: 1 });
  await checkLosses(suite.cluster, db);
  expect([await findLosses(client), await problems()]).toEqual([[], []]);
  expect(await readCompleteness(fixture.weir)).toMatchObject({ mayBeLost: false });
});

test("after PostgreSQL is restored, lost deliveries are made again under the same webhook-id", async () => {
  const { db, receiver, fixture, audit, requestsFor } = product;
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
    update consumer.checkpoint as now set next_offset = old.next_offset, high_water = old.high_water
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
