import { createConnectTransport } from "@connectrpc/connect-web";
import pg from "pg";
import { expect, test } from "vitest";

import { createWeirClient } from "../../sdk/index.ts";
import { createInbox } from "../../sdk/outbox.ts";
import { startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { createApplication } from "../support/outbox/application.ts";
import { startConsuming } from "../support/sdk/consuming.ts";
import { hasHistory } from "../support/repository.ts";
import { install } from "./installation.ts";

test.runIf(hasHistory())(
  "on 0.9.0, a consumer acknowledges skipped duplicates, and a stop releases only what has rolled back",
  async () => {
    await using installation = await install("0.9.0");
    const { databaseUrl, env, released } = installation;
    await using old = await startDeliveryFixture({ databaseUrl, env, workers: false, root: released.root });
    await old.weir.startWorker();
    await using shop = await createApplication();
    await using stack = new AsyncDisposableStack();
    const pool = new pg.Pool({ connectionString: shop.ownerUrl, connectionTimeoutMillis: 10_000 });
    stack.defer(() => pool.end());
    const withInbox = { inbox: createInbox(pool, { name: "billing" }), concurrency: 1, version: "v2" };

    for (const useBinaryFormat of [true, false]) {
      const transport = createConnectTransport({
        baseUrl: old.weir.baseUrl,
        useBinaryFormat,
        async fetch(url, init) {
          (init!.headers as Headers).set("authorization", `Bearer ${await old.weir.token()}`);
          return fetch(url, init);
        },
      });
      const weir = createWeirClient({ transport });
      const queue = await old.pull({ lease: { seconds: 600n } });
      const ids = ["a", "b", "c"];
      await queue.publish(...ids);
      // With one slot, pulls carry the acknowledgements. With prefetching, they are sent by themselves.
      for (const concurrency of [1, undefined]) {
        const consumer = startConsuming(weir, queue, () => {}, { ...withInbox, concurrency });
        for (const id of ids) {
          const { name } = await queue.until(id, "DELIVERED");
          await weir.deliveries.retryDelivery({ name });
          expect((await queue.until(id, "DELIVERED")).lastAttempt).toMatchObject({ consumerVersion: "v2" });
        }
        await consumer.stop();
      }

      await queue.publish("hangs");
      for (const options of [withInbox, {}]) {
        const hang = (): Promise<void> => new Promise(() => void consumer.stop());
        const consumer = startConsuming(weir, queue, hang, { ...options, stopTimeoutMs: 0 });
        await consumer.ended;
        expect(await queue.delivery("hangs")).toMatchObject({
          attemptCount: 0,
          leased: options !== withInbox,
        });
      }
    }
  },
  150_000,
);
