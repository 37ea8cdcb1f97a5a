/** @module-tag kafka */
import { afterAll, beforeAll, expect, test } from "vitest";

import { ErasureState } from "#gen/weir/admin/v1/erasure_pb.ts";
import { DeliveryState, RecoveryMode, RecoveryState } from "#gen/weir/v1/delivery_pb.ts";
import { transaction } from "#postgres/db/tx.ts";
import { placeHold } from "#postgres/restores/hold.ts";

import { releaseRestored } from "../../../commands/restores/restore.ts";
import { consumerName, until, untilCompleted } from "../../support/erasures/fixture.ts";
import { rejectionOf } from "../../support/server/clients.ts";
import { checkLosses, loseEvents, useOpenSearch } from "./fixture.ts";
import { type Product, startProduct } from "./product.ts";

// A repair stores lost events again as they were, and creates no deliveries. So a job that has overlooked them must not end.

const suite = useOpenSearch();
let product: Product;

beforeAll(async () => {
  product = await startProduct(suite);
});
afterAll(() => product[Symbol.asyncDispose]());

/** Follows the manual's repair, until the check finds no loss. */
async function repair(): Promise<void> {
  const { clients } = product.fixture;
  const target = { case: "earliest", value: {} } as const;
  const name = await consumerName(clients);
  await clients.consumers.restartConsumer({ name, target, dryRun: false, wait: { seconds: 25n } });
  await until(async () => Object.keys(await checkLosses(suite.cluster, product.db)).length === 0);
}

test("an erasure erases what is stored, and completes only when it has reached the lost events too", async () => {
  const { clients } = product.fixture;
  const queue = await product.fixture.pull();
  await queue.publish({ id: "stays", subject: "ann" }, { id: "lost", subject: "ann" });
  await loseEvents(suite.cluster, "lost");
  const request = { filter: "subject = ann", dryRun: false };
  const findAnn = async () => (await clients.search.searchEvents({ filter: request.filter })).events;

  // The periodic check need not have found the loss yet.
  const { name } = (await clients.erasures.startErasure({ ...request, cancelDeliveries: true })).erasure!;
  await expect
    .poll(async () => (await clients.erasures.getErasure({ name })).erasure)
    .toMatchObject({
      state: ErasureState.RUNNING,
      waitingFor: expect.stringContaining("OpenSearch has lost 1"),
    });
  await expect.poll(findAnn).toEqual([]);
  const plan = await clients.erasures.startErasure({ ...request, dryRun: true });
  expect(plan.erasure!.counts).toMatchObject({ events: 0n, unstoredRecords: 1n });
  expect(await rejectionOf(clients.erasures.startErasure(request))).toMatchObject({
    reason: "ERASURE_WOULD_CANCEL_DELIVERIES",
    message: expect.stringContaining("OpenSearch has lost 1"),
  });

  // After a restore, expired indices count as lost until retention removes them, which it does only after the hold.
  await transaction(product.db, placeHold);
  await expect.poll(() => releaseRestored(product.db)).toContain("The hold has ended.");

  await repair();
  expect((await untilCompleted(clients, name)).counts).toMatchObject({ events: 2n, unstoredRecords: 0n });
  expect(await findAnn()).toEqual([]);
  await queue.until("lost", "CANCELLED");
});

test("a backfill and a cancellation with a filter wait for the lost events of their time range", async () => {
  const { clients } = product.fixture;
  const queue = await product.fixture.pull();
  await queue.publish("here", "gone");
  await loseEvents(suite.cluster, "gone");
  await checkLosses(suite.cluster, product.db);
  const filter = `source = "${queue.source}"`;
  const [late, other] = [await product.fixture.pull({}, { filter }), await product.fixture.pull()];
  const backfill = { mode: RecoveryMode.MISSING, since: { seconds: 1n }, dryRun: false };
  const get = async ({ recovery }: { recovery?: { name: string } | undefined }) =>
    (await clients.deliveries.getRecovery({ name: recovery!.name })).recovery;

  const jobs = [
    await clients.deliveries.recoverDeliveries({ ...backfill, subscription: late.name }),
    await clients.deliveries.cancelDeliveries({ subscription: queue.name, filter, dryRun: false }),
  ];
  for (const job of jobs)
    await expect
      .poll(() => get(job))
      .toMatchObject({ waitingFor: expect.stringContaining("not stored yet: 1") });
  await queue.until("here", "CANCELLED");
  const earlier = { ...backfill, subscription: other.name, until: { seconds: 2n } };
  const unaffected = await clients.deliveries.recoverDeliveries(earlier);
  await expect.poll(() => get(unaffected)).toMatchObject({ state: RecoveryState.COMPLETED });

  await repair();
  for (const job of jobs) await expect.poll(() => get(job)).toMatchObject({ state: RecoveryState.COMPLETED });
  expect(await late.deliveries()).toHaveLength(2);
  expect(await queue.delivery("gone")).toMatchObject({ state: DeliveryState.CANCELLED });
});
