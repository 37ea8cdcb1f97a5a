import { expect, test } from "vitest";

import { ErasureState } from "#gen/weir/admin/v1/erasure_pb.ts";

import { startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { begin, createApplication } from "../support/outbox/application.ts";

test("a step that outlasts its lease says what it waits for, and no other worker takes it away", async () => {
  await using shop = await createApplication();
  // Longer than the lease of an erasure.
  const env = { WEIR_OUTBOXES: `shop=${shop.relayUrl}`, WEIR_DATABASE_STATEMENT_TIMEOUT: "13s" };
  await using fixture = await startDeliveryFixture({ env });
  await fixture.weir.startWorker({ WEIR_WORKER_ROLES: "maintain" });
  const { erasures } = fixture.clients;
  const pull = await fixture.pull();
  await pull.publish(...Array.from({ length: 500 }, (_, index) => ({ id: `${index}`, subject: "ann" })));
  using blocker = await begin(shop.owner);
  await blocker.query("lock table weir.published");

  const { name } = (await erasures.startErasure({ filter: "subject = ann", dryRun: false })).erasure!;
  const reasons = new Set<string>();
  const get = async () => {
    const { state, counts, unreachedOutboxes, waitingFor } = (await erasures.getErasure({ name })).erasure!;
    reasons.add(waitingFor);
    return { state, events: counts?.events, unreachedOutboxes };
  };
  await expect
    .poll(get, { timeout: 45_000, interval: 250 })
    .toEqual({ state: ErasureState.COMPLETED, events: 500n, unreachedOutboxes: ["outboxes/shop"] });
  expect([...reasons]).toContainEqual(expect.stringContaining("weir.published in outboxes/shop"));
}, 120_000);
