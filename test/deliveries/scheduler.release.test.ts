import { describe, expect, it } from "vitest";

import { createCustomerWebhooks, sendBacklog } from "../support/deliveries/customers.ts";
import { millis } from "../support/deliveries/fixture.ts";
import { type Receiver, startReceiver } from "../support/deliveries/receiver.ts";
import { type SmallPool, useSmallPool } from "./small-pool.ts";

const SLOWLY = { timeout: 180_000, interval: 250 };

const allRecorded = ({ count }: SmallPool) =>
  expect.poll(() => count("delivery.delivery where finished_at is null"), SLOWLY).toBe(0);
const distinctRequests = ({ requests }: Receiver) =>
  new Set(requests.map(({ headers }) => headers["webhook-id"])).size;

describe("with a short lease", () => {
  const suite = useSmallPool("8s");
  const { query, count, session } = suite;

  it("a worker that cannot record stops sending, and repeats nothing once it can", async () => {
    const [WEBHOOKS, EVENTS] = [10, 1_200];
    await using receiver = await startReceiver();
    const first = await suite.fixture.webhook({ url: receiver.url });
    for (let made = 1; made < WEBHOOKS; made++)
      await suite.fixture.webhook({ url: receiver.url }, { filter: `source = "${first.source}"` });
    {
      await using _lock = await session("begin; lock table delivery.attempt in share mode");
      await first.publish(...Array.from({ length: EVENTS }, (_, index) => `e${index}`));
      await expect.poll(() => receiver.requests.length, SLOWLY).toBeGreaterThan(1_000);
      const [{ now }] = (await query("select now()::text")) as [{ now: string }];
      const laterAttempt = `pg_stat_activity where datname = current_database() and wait_event = 'relation'
      and xact_start > '${now}'::timestamptz + interval '8 s'`;
      await expect.poll(() => count(laterAttempt), SLOWLY).toBeGreaterThan(0);
      // Reading stops at 5,000 unrecorded deliveries. The margin is for the last read and the requests in flight.
      expect(receiver.requests.length).toBeLessThan(8_000);
    }
    await allRecorded(suite);
    expect([distinctRequests(receiver), receiver.requests.length]).toEqual([
      WEBHOOKS * EVENTS,
      WEBHOOKS * EVENTS,
    ]);
  }, 400_000);
});

// A request is rightly repeated if the machine stalls for longer than the lease or the timeout.
describe("with a long lease", () => {
  const suite = useSmallPool("30s");
  const { query, count } = suite;

  it("20,000 events over 4,000 webhooks arrive once each, and no idle webhook is leased", async () => {
    const [WEBHOOKS, EVENTS] = [4_000, 20_000];
    const webhook = { timeout: millis(60_000) };
    const { clients, weir } = suite.fixture;
    await using receiver = await startReceiver();
    const target = { clients, databaseUrl: weir.databaseUrl };
    await createCustomerWebhooks(target, { prefix: "idle", count: 100, url: receiver.url });
    await createCustomerWebhooks(target, { prefix: "c", count: WEBHOOKS, url: receiver.url, webhook });
    await sendBacklog(clients, { prefix: "c", count: WEBHOOKS }, EVENTS);

    await expect.poll(() => receiver.requests.length, SLOWLY).toBeGreaterThanOrEqual(EVENTS);
    await allRecorded(suite);
    expect(await query("select distinct error from delivery.attempt where error is not null")).toEqual([]);
    expect([distinctRequests(receiver), receiver.requests.length]).toEqual([EVENTS, EVENTS]);
    expect(
      receiver.requests.filter(({ path, eventId }) => path !== `/hook?${Number(eventId) % WEBHOOKS}`),
    ).toEqual([]);
    await expect.poll(() => count("delivery.queue where lease_until > now()"), SLOWLY).toBe(0);
    expect(
      await count(
        "delivery.queue join delivery.subscription on key = subscription where id like 'idle-%' and epoch > 0",
      ),
    ).toBe(0);
  }, 400_000);
});
