import { setTimeout as sleep } from "node:timers/promises";
import { expect, it } from "vitest";

import { createCustomerWebhooks, SECRET_KEY } from "../deliveries/customers.ts";
import { startDeliveryFixture } from "../deliveries/fixture.ts";
import { startReceiver } from "../deliveries/receiver.ts";
import { queryOnce } from "../faults/query.ts";
import { sketch, toMessage } from "../server/events.ts";
import { checkOutReleased, RELEASES } from "./released.ts";

const WEBHOOKS = 12;
const SLOWLY = { timeout: 120_000, interval: 200 };

it("a 0.2.0 worker and a current one never both send one webhook, whichever starts or stops first", async () => {
  using released = await checkOutReleased(RELEASES["0.2.0"]);
  await using fixture = await startDeliveryFixture({ workers: false, env: { WEIR_SECRET_KEYS: SECRET_KEY } });
  const { weir, clients } = fixture;
  const { databaseUrl } = weir;
  const open = new Set<string>();
  const overlaps: string[] = [];
  await using receiver = await startReceiver(async ({ path }) => {
    if (open.has(path)) overlaps.push(path);
    open.add(path);
    await sleep(20);
    open.delete(path);
    return 200;
  });
  const customers = { prefix: "c", count: WEBHOOKS, url: receiver.url, webhook: { maxInFlight: 1 } };
  await createCustomerWebhooks({ clients, databaseUrl }, customers);

  let sent = 0;
  /** Keeps every webhook supplied with events until this many old and new workers hold leases. */
  async function sendUntil(holders: { old: number; current: number }): Promise<void> {
    const look = async (): Promise<unknown> => {
      const events = Array.from({ length: 4 * WEBHOOKS }, (_, at) =>
        toMessage(sketch({ customer: `c-${at % WEBHOOKS}` })),
      );
      await clients.ingest.batchCreateEvents({ events });
      sent += events.length;
      const [row] = await queryOnce(
        databaseUrl,
        `select count(distinct name) filter (where not leases_on_demand)::int as old,
          count(distinct name) filter (where leases_on_demand)::int as current
        from delivery.queue join delivery.worker on name = owner`,
      );
      return row;
    };
    await expect.poll(look, SLOWLY).toEqual(holders);
  }
  const allArrived = () => expect.poll(() => new Set(receiver.eventIds()).size, SLOWLY).toBe(sent);
  const deliverOnly = { WEIR_WORKER_ROLES: "deliver" };

  await weir.startWorker({ WEIR_WORKER_ROLES: "persist" }, released.root);
  const old = await weir.startWorker(deliverOnly, released.root);
  await sendUntil({ old: 1, current: 0 });
  const current = await weir.startWorker({ WEIR_WORKER_ROLES: "persist,deliver" });
  await sendUntil({ old: 1, current: 1 });
  await allArrived();
  await Promise.all([old.stop(), sendUntil({ old: 0, current: 1 })]);
  await allArrived();
  await weir.startWorker(deliverOnly, released.root);
  await Promise.all([current.stop(), sendUntil({ old: 1, current: 0 })]);
  await allArrived();

  expect(overlaps).toEqual([]);
  expect(receiver.requests).toHaveLength(sent);
}, 600_000);
