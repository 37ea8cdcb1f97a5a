/** @module-tag kafka */
import { randomUUID } from "node:crypto";
import { test } from "vitest";

import { type Child } from "../../dev/process/child.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { createProxy, type Proxy } from "../support/postgres/fixture.ts";
import { createClients } from "../support/server/clients.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { logOf, startWeir } from "../support/weir.ts";

const soon = { timeout: 30_000, interval: 250 };
/** Also allows for the 30 s that a worker waits. */
const later = { timeout: 75_000, interval: 250 };

const FAULTS = {
  refuses: (proxy: Proxy) => proxy.cut(),
  ignores: async (proxy: Proxy) => proxy.silence(),
};

const hasLeft = (worker: Child): boolean =>
  logOf(worker).some(({ message, to }) => message === "The group member changed state" && to === "STOPPED");

/** Two workers that share three partitions. Each reaches PostgreSQL through its own proxy. */
async function startPair() {
  await using stack = new AsyncDisposableStack();
  // So that no timeout ends a statement on a silent connection during the test.
  const env = { WEIR_WORKER_ROLES: "persist", WEIR_DATABASE_STATEMENT_TIMEOUT: "5m" };
  const weir = stack.use(await startWeir({ env }));
  const { ingest } = createClients(weir.baseUrl, await weir.token());
  async function startWorker() {
    const proxy = stack.use(await createProxy(weir.databaseUrl));
    const child = await weir.startWorker({ WEIR_DATABASE_URL: proxy.url });
    stack.defer(() => child.stop());
    return { proxy, child };
  }
  const [first, second] = [await startWorker(), await startWorker()];
  const count = async (from: string) => (await queryOnce(weir.databaseUrl, `select from ${from}`)).length;
  const owned = stack.move();
  return {
    first,
    second,
    stored: () => count("events.event"),
    /** How many workers report that they consume partitions. */
    consuming: () =>
      count(
        "consumer.member where partitions <> '{}' and error = '' and heartbeat_at > now() - interval '12 s'",
      ),
    /** Publishes 100 events with as many keys, so that every partition gets some. */
    publish: async () => {
      const events = Array.from({ length: 100 }, () =>
        toMessage(sketch({ id: randomUUID(), subject: randomUUID() })),
      );
      await ingest.batchCreateEvents({ events });
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

test.concurrent.for(["refuses", "ignores"] as const)(
  "a worker whose connections PostgreSQL %s gives its partitions to the other, and rejoins later",
  { timeout: 180_000 },
  async (fault, { expect }) => {
    await using pair = await startPair();
    const { first, stored, consuming, publish } = pair;
    await expect.poll(consuming, soon).toBe(2);
    await publish();
    await expect.poll(stored, soon).toBe(100);

    await FAULTS[fault](first.proxy);
    await publish();
    await expect.poll(stored, later).toBe(200);
    expect([await consuming(), first.child.exit()]).toEqual([1, undefined]);

    await first.proxy.restore();
    await expect.poll(consuming, soon).toBe(2);
    await publish();
    await expect.poll(stored, soon).toBe(300);
  },
);

test.concurrent("if both workers lose PostgreSQL, storing resumes when it is back", async ({ expect }) => {
  await using pair = await startPair();
  const { first, second, stored, consuming, publish } = pair;
  await expect.poll(consuming, soon).toBe(2);

  await Promise.all([FAULTS.refuses(first.proxy), FAULTS.ignores(second.proxy)]);
  await publish();
  await expect.poll(() => [hasLeft(first.child), hasLeft(second.child)], later).toEqual([true, true]);

  await Promise.all([first.proxy.restore(), second.proxy.restore()]);
  await expect.poll(stored, soon).toBe(100);
  await expect.poll(consuming, soon).toBe(2);
  const messages = logOf(second.child).map(({ message }) => message);
  expect(messages).not.toContain("Leaving the group while a handler is still running");
}, 180_000);
