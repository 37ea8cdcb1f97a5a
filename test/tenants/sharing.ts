import { once } from "node:events";
import { type IncomingMessage, request } from "node:http";
import { text } from "node:stream/consumers";
import pg from "pg";
import { describe, expect, onTestFinished, test } from "vitest";

import { Summary } from "../../sdk/index.ts";
import { createClients, rejectionOf } from "../support/server/clients.ts";
import { sql } from "../support/server/poison.ts";
import { sketch } from "../support/server/events.ts";
import { createTenantClients } from "../support/tenants.ts";
import { type Installation, openTail } from "../support/server/tenant-installation.ts";

/** Gives a filter 5 tails, 6 streams and 2 MiB for bodies. */
export const SMALL_SERVER: Readonly<Record<string, string>> = {
  WEIR_TAIL_STREAMS: "20",
  WEIR_MAX_STREAMS: "24",
  WEIR_MAX_BODY_MEMORY: "32MiB",
};

const SEARCH = ["SearchService/SearchEvents", "application/json"] as const;
const TAIL = ["TailService/TailEvents", "application/connect+json"] as const;
const SLOWLY = { timeout: 15_000 };

/** States how callers share a server with {@link SMALL_SERVER}, and when their open calls end. The type "order" must be public. */
export function describeSharing(site: () => Installation): void {
  const tokenOf = async (user: string, tenant = "acme") =>
    (
      await site().operator.tenants.createViewerToken({
        parent: `tenants/${tenant}`,
        filter: `ext.user = ${user}`,
      })
    ).secret;
  const viewerOf = async (user: string, tenant?: string) =>
    createClients(site().weir.baseUrl, await tokenOf(user, tenant));

  /** Sends the headers of a call, and resolves once the server waits for its body. */
  async function begin([path, type]: typeof SEARCH | typeof TAIL, user: string) {
    const headers = {
      authorization: `Bearer ${await tokenOf(user)}`,
      "content-type": type,
      expect: "100-continue",
    };
    const call = request(`${site().weir.baseUrl}/weir.v1.${path}`, { method: "POST", headers });
    onTestFinished(() => void call.destroy());
    await once(
      call.on("error", () => {}),
      "continue",
    );
    return call;
  }

  /** Makes every read of events slow, until the result is disposed of. */
  async function lockEvents(): Promise<AsyncDisposable> {
    const client = new pg.Client({ connectionString: site().weir.databaseUrl });
    await client.connect();
    await client.query("begin; lock table events.event");
    return { [Symbol.asyncDispose]: () => client.end() };
  }

  const metrics = async () => (await fetch(`${site().weir.baseUrl}/metrics`)).text();
  const blockedReads = () =>
    sql(
      site().weir,
      `select from pg_stat_activity
      where datname = current_database() and wait_event_type = 'Lock' and application_name like 'weir server%'`,
    );

  describe("a viewer is served beside others that", () => {
    test("have not finished their requests", async () => {
      for (const user of ["a", "b", "c"]) await begin(SEARCH, user);
      for (let at = 0; at < 24; at += 1) await begin(TAIL, `u${at}`);
      const colleague = await viewerOf("ann");
      expect((await colleague.search.searchEvents({})).missing).toEqual([]);
      using _ = await openTail(colleague);
    });

    test("fill their share of the memory for requests", async () => {
      const calls = await Promise.all(Array.from({ length: 5 }, () => begin(SEARCH, "large")));
      const refused = new Promise<IncomingMessage>((resolve) => {
        for (const call of calls) call.on("response", resolve).write(" ".repeat(500 * 1024));
      });
      expect(await text(await refused)).toContain("no memory left");
      await (await viewerOf("ann")).search.searchEvents({});
    });

    test("run a slow search with all its summaries", async () => {
      const [slow, colleague] = [await viewerOf("bob"), await viewerOf("ann")];
      const searches = [];
      {
        await using _ = await lockEvents();
        searches.push(slow.search.searchEvents({}));
        await expect.poll(metrics, SLOWLY).toMatch(/^weir_search_waiting\S* 1$/m);
        searches.push(colleague.search.searchEvents({ summaries: [Summary.NONE] }));
        await expect.poll(blockedReads, SLOWLY).toHaveLength(3);
      }
      expect(await Promise.all(searches)).toMatchObject([{ missing: [] }, { missing: [] }]);
    });

    test("open tails in the past", async () => {
      const past = { start: { case: "last", value: 5 } } as const;
      const open = async (user: string): Promise<void> =>
        (await openTail(await viewerOf(user), past))[Symbol.dispose]();
      let colleague: Promise<void>;
      {
        await using _ = await lockEvents();
        expect((await rejectionOf(Promise.race([open("bob"), open("bob")]))).reason).toBe("TAIL_CAPACITY");
        colleague = open("ann");
        await expect.poll(blockedReads, SLOWLY).toHaveLength(2);
      }
      await colleague;
    });

    test("open as many tails as they can, and so are another tenant and the operator", async () => {
      using tails = new DisposableStack();
      for (let at = 0; at < 5; at += 1) tails.use(await openTail(await viewerOf("many")));
      expect((await rejectionOf(openTail(await viewerOf("many")))).reason).toBe("TAIL_CAPACITY");
      for (const other of [await viewerOf("ann"), await viewerOf("many", "other"), site().operator])
        tails.use(await openTail(other));
    });
  });

  test("all viewers without a tenant have the share of one tenant", async () => {
    const open = async (user: number) => {
      const { secret } = await site().operator.tenants.createViewerToken({
        types: ["order"],
        filter: `ext.user = u${user}`,
      });
      return openTail(createClients(site().weir.baseUrl, secret));
    };
    await expect.poll(metrics, SLOWLY).toMatch(/^weir_tail_streams\S* 0$/m);
    using tails = new DisposableStack();
    for (let user = 0; user < 10; user += 1) tails.use(await open(user));
    expect((await rejectionOf(open(10))).reason).toBe("TAIL_CAPACITY");
    tails.use(await openTail(site().acme));
  });

  describe("open calls end", () => {
    const subscription = "subscriptions/queue";

    async function subscribed(tenant: string) {
      const clients = await createTenantClients(site().weir, tenant);
      const destination = { case: "pull", value: {} } as const;
      await clients.subscriptions.createSubscription({
        subscriptionId: "queue",
        subscription: { destination },
      });
      return clients;
    }

    test("when their token expires, and get no later delivery", async () => {
      const lasting = await subscribed("expiring");
      const { secret } = await site().operator.tenants.createTenantToken({
        parent: "tenants/expiring",
        ttl: { seconds: 2n },
      });
      const { deliveries, search } = createClients(site().weir.baseUrl, secret);
      const wait = { seconds: 20n };
      const pulling = deliveries.pullDeliveries({ subscription, wait });
      const { reason } = await rejectionOf(search.waitForEvent({ name: "events/s:late", timeout: wait }));
      expect(reason).toBe("DEADLINE_EXCEEDED");

      await site().publish(sketch({ id: "late", source: "s", type: "order", tenant: "expiring" }));
      expect((await pulling).deliveries).toEqual([]);
      expect((await lasting.deliveries.pullDeliveries({ subscription })).deliveries).toMatchObject([
        { attempt: 1 },
      ]);
    });

    test.each([
      ["stopped", { requestsPerSecond: 0 }],
      ["closed", { tails: 0, pulls: 0 }],
    ])("when the tenant %s gets the limits %j", async (tenant, limits) => {
      const own = await subscribed(tenant);
      const pull = rejectionOf(own.deliveries.pullDeliveries({ subscription, wait: { seconds: 20n } }));
      using ofTenant = await openTail(own);
      using ofViewer = await openTail(await viewerOf("ann", tenant));
      const ends = [pull, rejectionOf(ofTenant.take(1)), rejectionOf(ofViewer.take(1))];

      await site().operator.tenants.updateTenant({ tenant: { name: `tenants/${tenant}`, limits } });

      for (const end of ends) expect((await end).reason).toBe("TENANT_LIMIT");
    });
  });
}
