/** @module-tag kafka */
import { afterAll, beforeAll, expect, test } from "vitest";

import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { readSizes } from "#event-store/opensearch/maintenance/usage.ts";
import { setUpOpenSearch } from "#event-store/opensearch/setup.ts";
import { listIndices } from "#event-store/opensearch/catalog/indices.ts";

import { readStatus } from "../../support/cli/status.ts";
import { erase, rewind, textOf } from "../../support/erasures/fixture.ts";
import { rejectionOf } from "../../support/server/clients.ts";
import { silentLogger } from "../../support/logger.ts";
import { hasHistory } from "../../support/repository.ts";
import { checkOutReleased, RELEASES } from "../../support/programs/released.ts";
import { startConfirmedWorker } from "../../support/retention.ts";
import { useOpenSearch } from "./fixture.ts";
import { logOf, type Product, startProduct } from "./product.ts";

const suite = useOpenSearch();
let product: Product;

beforeAll(async () => {
  product = await startProduct(suite);
});
afterAll(() => product[Symbol.asyncDispose]());

test("after the cluster has lost its indices, the audit names the offsets, and a rewind stores them without deliveries", async () => {
  const { db, fixture, search, audit } = product;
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
  const { db, fixture, search, audit } = product;
  const queue = await fixture.pull();
  await queue.publish({ id: "old", time: new Date(Date.now() - 80 * 86_400_000).toISOString() }, "new");
  const [oldest] = await listIndices(db.pool);
  const settings = {
    WEIR_WORKER_ROLES: "maintain",
    WEIR_RETENTION: "7d",
    WEIR_RETENTION_GRACE: "0s",
    WEIR_RETENTION_DROP: "true",
  };
  const maintainer = await startConfirmedWorker(fixture.weir, settings);
  await expect
    .poll(async () => (await readSizes(suite.cluster)).map(({ index }) => index).join())
    .not.toContain(oldest!.name);
  await maintainer.stop();
  expect(await search(queue)).toEqual(["new"]);
  const { deliveries } = await fixture.clients.deliveries.pullDeliveries({ subscription: queue.name });
  expect(deliveries.map(({ event }) => event!.cloudEvent!.id).toSorted()).toEqual(["new", "old"]);
  expect(await audit()).toMatchObject({ unaccounted: 0, contradicted: 0 });
});

test.runIf(hasHistory())(
  "a worker with another store exits, and one of Weir 0.2 neither stores nor fails a delivery",
  async () => {
    const { receiver, fixture, worker, count, send, requestsFor } = product;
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
    // It cannot even claim a partition, because its statement names a column that is gone.
    await expect.poll(() => logOf(old)).toMatch(/batches\S* does not exist.*cannot be consumed/);
    await expect.poll(() => logOf(old)).toMatch(/deliver.*keeps its events in OpenSearch/);
    await old.stop();
    expect(await count("events.event")).toBe(0);
    expect((await webhook.delivery("queued")).state).toBe(DeliveryState.PENDING);

    await fixture.weir.startWorker();
    await expect.poll(() => [...requestsFor("queued"), ...requestsFor("unstored")]).toHaveLength(2);
  },
  120_000,
);
