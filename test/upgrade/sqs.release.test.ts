/** @module-tag kafka */
import { readFileSync } from "node:fs";
import { Code } from "@connectrpc/connect";
import { expect, test } from "vitest";

import { migrate } from "#event-store/setup.ts";
import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";

import { startDeliveryFixture } from "../deliveries/fixture.ts";
import { queueAt, startStandIn } from "../destinations/sqs-stand-in.ts";
import { rejectionOf } from "../server/clients.ts";
import { silentLogger } from "../support/logger.ts";
import { install } from "./installation.ts";

const SLOWLY = { timeout: 90_000, interval: 200 };

test(
  "0.3.0, started later, sends nothing to an SQS queue, and loses nothing",
  { timeout: 240_000 },
  async () => {
    await using installation = await install("0.3.0");
    const { databaseUrl, env, released } = installation;
    await migrate({ url: databaseUrl, logger: silentLogger });
    await using queue = await startStandIn();
    await using current = await startDeliveryFixture({ databaseUrl, env, workers: false });
    const subscription = await current.subscribe(queueAt(queue.url));
    const { name } = subscription;

    await using previous = await startDeliveryFixture({
      databaseUrl,
      env,
      workers: false,
      root: released.root,
    });
    const worker = await previous.weir.startWorker();
    expect(await rejectionOf(current.subscribe(queueAt(queue.url)))).toMatchObject({
      reason: "OLDER_VERSION_RUNNING",
    });
    const old = previous.clients.subscriptions;
    await expect(old.listSubscriptions({})).rejects.toMatchObject({ code: Code.Internal });
    await expect(
      old.updateSubscription({ subscription: { name, description: "changed" } }),
    ).rejects.toMatchObject({
      code: Code.Internal,
    });

    await subscription.publish("a");
    await expect
      .poll(() => readFileSync(worker.logFile, "utf8"), SLOWLY)
      .toContain(`The secrets of ${name} are corrupt.`);
    await worker.stop();
    expect(await subscription.delivery("a")).toMatchObject({ state: DeliveryState.PENDING, attemptCount: 0 });
    expect(queue.requests).toEqual([]);

    await current.weir.startWorker();
    await expect
      .poll(async () => (await subscription.delivery("a")).state, SLOWLY)
      .toBe(DeliveryState.DELIVERED);
    expect(queue.eventIds()).toEqual(["a"]);
  },
);
