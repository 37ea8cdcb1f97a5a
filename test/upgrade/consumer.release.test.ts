import { join } from "node:path";
import { pathToFileURL } from "node:url";

import { createConnectTransport } from "@connectrpc/connect-web";
import pg from "pg";
import { expect, test } from "vitest";

import type * as Sdk from "../../sdk/index.ts";
import { createWeirClient } from "../../sdk/index.ts";
import { createInbox } from "../../sdk/outbox.ts";
import { startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { createApplication } from "../support/outbox/application.ts";
import { startConsuming } from "../support/sdk/consuming.ts";
import { hasHistory } from "../support/repository.ts";
import { checkOutReleased, RELEASES } from "../support/programs/released.ts";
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

test.runIf(hasHistory())(
  "handovers work with an SDK of 0.9.0",
  async () => {
    using released = await checkOutReleased(RELEASES["0.9.0"]);
    await using current = await startDeliveryFixture({ serve: true, workers: false });
    const oldSdk = (await import(pathToFileURL(join(released.root, "sdk/index.ts")).href)) as typeof Sdk;

    let pulls = 0;
    const transport = createConnectTransport({
      baseUrl: current.weir.baseUrl,
      useBinaryFormat: true,
      interceptors: [
        (next) => async (request) => {
          request.header.set("authorization", `Bearer ${await current.weir.token()}`);
          const response = await next(request);
          if ("waited" in response.message) pulls += 1;
          return response;
        },
      ],
    });
    const queue = await current.pull({ lease: { seconds: 60n } });
    const [published, handled]: [string[], string[]] = [[], []];
    const publish = (): Promise<void> => queue.publish(`${published.push(`${published.length + 1}`)}`);
    const weir = oldSdk.createWeirClient({ transport });
    const consumer = startConsuming(weir, queue, ({ id }) => void handled.push(id), { version: "v2" });
    await expect.poll(() => publish().then(() => pulls)).toBeGreaterThan(2);
    for (const id of published)
      expect(await queue.until(id, "DELIVERED")).toMatchObject({
        attemptCount: 1,
        lastAttempt: { consumerVersion: "v2" },
      });
    await consumer.stop();
    expect(handled.toSorted()).toEqual(published.toSorted());
  },
  150_000,
);
