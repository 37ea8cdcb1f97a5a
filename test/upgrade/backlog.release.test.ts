import { Code } from "@connectrpc/connect";
import { expect, test } from "vitest";

import { migrate } from "#event-store/setup.ts";
import { DeliveryState, RecoveryMode, RecoveryState } from "#gen/weir/v1/delivery_pb.ts";

import { startDeliveryFixture } from "../deliveries/fixture.ts";
import { untilCompleted } from "../deliveries/recovery.ts";
import { silentLogger } from "../support/logger.ts";
import { install } from "./installation.ts";

const SLOWLY = { timeout: 60_000, interval: 200 };
const { PENDING, CANCELLED } = DeliveryState;

test("0.4.0 neither runs nor misreports a cancellation, an undo or a recovery with a filter", async () => {
  await using installation = await install("0.4.0");
  const { databaseUrl, env, released } = installation;
  await migrate({ url: databaseUrl, logger: silentLogger });
  await using current = await startDeliveryFixture({ databaseUrl, env, workers: false });
  await using previous = await startDeliveryFixture({
    databaseUrl,
    env,
    workers: false,
    root: released.root,
  });
  await previous.weir.startWorker();
  const { deliveries } = current.clients;
  const old = previous.clients.deliveries;

  // Each lacks the deliveries of these two events, which a backfill would create.
  await (await current.pull()).publish({ id: "wanted", type: "a" }, { id: "unwanted", type: "a" });
  const subscribe = () => current.pull({}, { filter: 'type = "a"' });
  const queues = [await subscribe(), await subscribe(), await subscribe(), await subscribe()] as const;
  const [toCancel, toUndo, toFilter, toBackfill] = queues;
  await toCancel.publish({ id: "queued", type: "a" });
  await deliveries.cancelDelivery({ name: (await toUndo.deliveries())[0]!.name });

  const range = { since: { seconds: 1n }, dryRun: false };
  const cancel = { subscription: toCancel.name, all: true, dryRun: false };
  const backfill = { ...range, mode: RecoveryMode.MISSING };
  const filtered = { ...backfill, subscription: toFilter.name, filter: 'id = "wanted"' };
  await expect(old.cancelDeliveries(cancel)).rejects.toMatchObject({ code: Code.Unimplemented });
  await expect(old.recoverDeliveries(filtered)).rejects.toMatchObject({ code: Code.Unimplemented });
  const started = [
    await deliveries.cancelDeliveries(cancel),
    await deliveries.recoverDeliveries({
      ...range,
      subscription: toUndo.name,
      mode: RecoveryMode.UNDO_CANCEL,
    }),
    await deliveries.recoverDeliveries(filtered),
  ].map(({ recovery }) => recovery!);
  const known = await deliveries.recoverDeliveries({ ...backfill, subscription: toBackfill.name });
  expect((await untilCompleted(current.clients, known.recovery!)).counts!.created).toBe(2n);

  const refused = {
    state: RecoveryState.RUNNING,
    mode: RecoveryMode.UNSPECIFIED,
    error: expect.stringContaining("too old for this recovery") as string,
  };
  await expect
    .poll(async () => (await old.listRecoveries({})).recoveries.slice(1), SLOWLY)
    .toMatchObject([refused, refused, refused]);
  const states = () =>
    Array.fromAsync(queues.slice(0, 3), async (queue) =>
      (await queue.deliveries()).map(({ state }) => state),
    );
  expect(await states()).toEqual([[PENDING], [CANCELLED], [PENDING]]);

  await current.weir.startWorker();
  for (const recovery of started) await untilCompleted(current.clients, recovery);
  expect(await states()).toEqual([[CANCELLED], [PENDING], [PENDING, PENDING]]);
}, 180_000);
