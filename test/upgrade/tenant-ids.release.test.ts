/** @module-tag kafka */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";

import { migrate } from "#event-store/setup.ts";
import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";

import { startDeliveryFixture } from "../deliveries/fixture.ts";
import { startReceiver } from "../deliveries/receiver.ts";
import { queryOnce } from "../faults/query.ts";
import { createClients, rejectionOf } from "../server/clients.ts";
import { sketch, toMessage } from "../server/events.ts";
import { silentLogger } from "../support/logger.ts";
import { createSubscriber } from "../tenants/subscriber.ts";
import { install } from "./installation.ts";

const TYPE = "com.example.public";
const SLOWLY = { timeout: 90_000, interval: 200 };

test(
  "0.3.0, started later, leaves the tenant a/b alone, and loses nothing",
  { timeout: 240_000 },
  async () => {
    await using installation = await install("0.3.0", { WEIR_TENANT_ALLOWED_NETWORKS: "127.0.0.1/32" });
    const { databaseUrl, env, released } = installation;
    await migrate({ url: databaseUrl, logger: silentLogger });
    await using receiver = await startReceiver();
    await using current = await startDeliveryFixture({ databaseUrl, env, workers: false });
    const operator = current.clients;
    await operator.eventTypes.updateEventType({ eventType: { name: `eventTypes/${TYPE}`, public: true } });
    const [plain, special] = [await createSubscriber(current, "a"), await createSubscriber(current, "a/b")];
    await special.subscribe({ destination: { case: "webhook", value: { url: receiver.url } } });
    const storing = await current.weir.startWorker({ WEIR_WORKER_ROLES: "persist" });
    const [[event]] = await Promise.all([plain.publish(TYPE), special.publish(TYPE)]);
    await storing.stop();
    await operator.ingest.createEvent({ event: toMessage(sketch({ type: TYPE, tenant: special.id })) });

    await using previous = await startDeliveryFixture({
      databaseUrl,
      env,
      workers: false,
      root: released.root,
    });
    const preview = (token: string) =>
      createClients(previous.weir.baseUrl, token).subscriptions.previewWebhook({ event: event! });
    await preview(plain.token);
    expect(await rejectionOf(preview(special.token))).toMatchObject({ reason: "TOKEN_INVALID" });

    const worker = await previous.weir.startWorker();
    const refusals = () =>
      readFileSync(worker.logFile, "utf8")
        .split("\n")
        .filter((line) => line.includes("too old for tenant ids"));
    await expect.poll(() => refusals().some((line) => line.includes("partition")), SLOWLY).toBe(true);
    expect(await special.list()).toMatchObject([{ state: DeliveryState.PENDING }]);
    // This session shows no feature level, like one of 0.3.0.
    for (const table of ["queue", "publisher"])
      await expect(queryOnce(databaseUrl, `update delivery.${table} set owner = 'old'`)).rejects.toThrow(
        "too old",
      );
    expect(await queryOnce(databaseUrl, "select name from delivery.worker")).toEqual([]);
    await worker.stop();

    await current.weir.startWorker();
    await expect.poll(() => special.list(DeliveryState.DELIVERED), SLOWLY).toHaveLength(2);
    expect(receiver.requests).toHaveLength(2);
  },
);
