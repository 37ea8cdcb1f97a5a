import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { afterAll, beforeAll, expect, test } from "vitest";

import { DeliveryState, RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";

import { type DeliveryFixture, startDeliveryFixture } from "../deliveries/fixture.ts";
import { startReceiver } from "../deliveries/receiver.ts";
import { openPool } from "../faults/query.ts";
import { type Clients, rejectionOf } from "../server/clients.ts";
import { createSubscriber, type Subscriber } from "./subscriber.ts";

const TYPE = "com.example.public";
const SINCE = timestampFromMs(Date.now() - 3_600_000);
const SLOWLY = { timeout: 60_000 };

let fixture: DeliveryFixture;
let operator: Clients;
let pool: ReturnType<typeof openPool>;
beforeAll(async () => {
  fixture = await startDeliveryFixture({ env: { WEIR_TENANT_ALLOWED_NETWORKS: "127.0.0.1/32" } });
  operator = fixture.clients;
  pool = openPool(fixture.weir.databaseUrl, 3);
  await operator.eventTypes.updateEventType({
    eventType: { name: `eventTypes/${TYPE}`, public: true },
    updateMask: { paths: ["public"] },
  });
}, 60_000);
afterAll(async () => {
  await pool[Symbol.asyncDispose]();
  await fixture[Symbol.asyncDispose]();
});

async function count(from: string, ...values: unknown[]): Promise<number> {
  return (await pool.query<{ count: number }>(`select count(*)::int from ${from}`, values)).rows[0]!.count;
}

function recover({ deliveries, main }: Subscriber, mode: RecoveryMode) {
  return deliveries.startRecovery({ subscription: main, since: SINCE, mode, dryRun: false });
}

test("what a deleted tenant left is hidden from the next token at once, and then removed", async () => {
  await using receiver = await startReceiver((_, response) => void response.end("confidential"));
  const webhook = { destination: { case: "webhook", value: { url: receiver.url } } } as const;
  const [old, neighbour] = [await createSubscriber(fixture), await createSubscriber(fixture)];
  for (const tenant of [old, neighbour]) await tenant.subscribe(webhook);
  await old.subscribe(webhook, "earlier");
  const [event] = (await old.publish(TYPE)) as [string];
  await neighbour.publish(TYPE);
  await expect.poll(() => old.list(DeliveryState.DELIVERED), SLOWLY).toHaveLength(2);
  await expect.poll(() => neighbour.list(DeliveryState.DELIVERED), SLOWLY).toHaveLength(1);
  const deliveries = await old.list();
  const { recovery } = await recover(old, RecoveryMode.FAILED);
  await old.subscriptions.deleteSubscription({ name: "subscriptions/earlier" });
  const { rows } = await pool.query<{ key: number }>(
    "select key from delivery.subscription where tenant = $1",
    [old.id],
  );
  const keys = rows.map(({ key }) => key);

  // The lock keeps the worker from removing anything, so that what follows tests the hiding.
  const blocker = await pool.connect();
  try {
    await blocker.query("begin; lock table delivery.attempt in share mode");
    await operator.tenants.deleteTenant({ name: old.parent, dryRun: false });
    const next = await createSubscriber(fixture, old.id);
    await next.subscribe();

    for (const { name, webhookId } of deliveries) {
      expect((await operator.deliveries.getDelivery({ name })).delivery!.attempts).toHaveLength(1);
      for (const method of ["getDelivery", "retryDelivery", "cancelDelivery"] as const)
        expect((await rejectionOf(next.deliveries[method]({ name }))).reason).toBe("DELIVERY_NOT_FOUND");
      for (const query of [{}, { event }, { webhookId }])
        expect(
          (await next.deliveries.listDeliveries({ parent: "subscriptions/-", ...query })).deliveries,
        ).toEqual([]);
    }
    for (const method of ["getRecovery", "cancelRecovery"] as const)
      expect((await rejectionOf(next.deliveries[method]({ name: recovery!.name }))).reason).toBe(
        "RECOVERY_NOT_FOUND",
      );
    expect((await next.deliveries.listRecoveries({})).recoveries).toEqual([]);
    expect(
      (await next.deliveries.explainDelivery({ subscription: next.main, event })).delivery,
    ).toBeUndefined();
    const { stations } = await next.search.getEventJourney({ name: event });
    expect(stations.map(({ station }) => station.case)).toEqual(["accepted", "stored"]);
    expect((await next.search.waitForEvent({ name: event })).deliveries).toEqual([]);
  } finally {
    blocker.release(true);
  }

  await expect.poll(() => count("delivery.subscription where key = any($1)", keys), SLOWLY).toBe(0);
  for (const table of ["delivery", "recovery", "attempt_count", "queue", "removal"])
    expect(await count(`delivery.${table} where subscription = any($1)`, keys)).toBe(0);
  const ids = deliveries.map(({ name }) => name.split("/").at(-1));
  expect(await count("delivery.attempt where delivery = any($1)", ids)).toBe(0);
  expect((await neighbour.list())[0]!.lastAttempt!.responsePreview).toBe("confidential");
  expect((await operator.tenants.getTenant({ name: old.parent })).tenant!.subscriptionCount).toBe(1);
}, 120_000);
