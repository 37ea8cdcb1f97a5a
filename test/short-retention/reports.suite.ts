import { timestampFromMs, timestampMs } from "@bufbuild/protobuf/wkt";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";

import { formatEventName } from "#core/event-name.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import { readSizeTrend } from "#postgres/retention/sizes.ts";

import { readRows, runCli } from "../support/cli/status.ts";
import { millis } from "../support/deliveries/fixture.ts";
import { createApplication, markAsPublished, record } from "../support/outbox/application.ts";
import { type TestCluster } from "../support/opensearch.ts";
import { type Clients, createClients, rejectionOf } from "../support/server/clients.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { type Installation, startInstallation } from "../support/server/tenant-installation.ts";
import { shortRule } from "../support/retention.ts";
import { createStoreDatabase, DAY_MS, maintain, MONTH, noonOf } from "../support/short-retention.ts";

// What Weir tells its users after the short retention has removed an old reading, and kept an order of the same day.

const soon = { timeout: 60_000, interval: 200 };
const OLD = new Date(noonOf(2)).toISOString();
const AFTER_OLD = new Date(MONTH + 2 * DAY_MS).toISOString();
const SINCE = `time >= "${new Date(MONTH).toISOString()}"`;
const RETENTION = {
  WEIR_WORKER_ROLES: "maintain",
  WEIR_RETENTION: "13mo",
  WEIR_RETENTION_DROP: "true",
  WEIR_RETENTION_GRACE: "0s",
  WEIR_RETENTION_SHORT: "7d",
  WEIR_RETENTION_SHORT_SOURCES: "/devices/*",
};

/** Defines the tests. Without a cluster, PostgreSQL keeps the events. */
export function describeReports(createCluster?: () => Promise<TestCluster>): void {
  const stack = new AsyncDisposableStack();
  let site: Installation;
  let db: Database;
  let shop: Awaited<ReturnType<typeof createApplication>>;
  let callers: Readonly<Record<"operator" | "narrow" | "tenant" | "viewer", Clients>>;
  let expiredAt: string;
  let afterPublishing: string;

  const event = (source: string, type: string, id: string, time: string, more: Record<string, string> = {}) =>
    sketch({ source, type, id, time, tenant: "acme", ...more }, '{"amount": 1}');

  beforeAll(async () => {
    shop = stack.use(await createApplication());
    const cluster = stack.use(await createCluster?.());
    const database = stack.use(await createStoreDatabase(cluster));
    site = stack.use(
      await startInstallation(
        ["order", "reading"],
        {
          WEIR_WORKER_ROLES: "persist",
          WEIR_TIME_BEHIND: "200d",
          WEIR_OUTBOXES: `shop=${shop.relayUrl}`,
          ...cluster?.env,
        },
        { databaseUrl: database.url },
      ),
    );
    const { weir, operator } = site;
    ({ db } = database);
    const rule = { ...shortRule(7, "/devices/*"), age: { months: 13, days: 0 }, drop: true };
    for (const time of [Date.now(), noonOf(2)]) await maintain(db, rule, time, { cluster });
    const now = new Date().toISOString();
    await site.publish(
      event("/shop", "order", "old", OLD),
      event("/devices/1", "heartbeat", "hidden", OLD, { causationid: "late" }),
      event("/devices/1", "reading", "new", now),
    );
    const old = toMessage(event("/devices/1", "reading", "old", OLD));
    const { topic, partition, offset } = (
      await operator.ingest.createEvent({ event: old, waitFor: Stage.STORED })
    ).receipt!.position!;
    expiredAt = `${topic}/${partition}/${offset}`;
    afterPublishing = new Date(Date.now() + 1).toISOString();
    await weir.startWorker(RETENTION);
    // A worker records its rule after it has applied it.
    await vi.waitUntil(async () => (await readSizeTrend(db)).retention !== undefined, soon);
    const viewer = await operator.tenants.createViewerToken({ parent: "tenants/acme", filter: "id:*" });
    callers = {
      operator,
      narrow: createClients(
        weir.baseUrl,
        await weir.token({ scope: "events.read:order events.read:reading" }),
      ),
      tenant: site.acme,
      viewer: createClients(weir.baseUrl, viewer.secret),
    };
  });
  afterAll(() => stack.disposeAsync());

  async function sum({ search }: Clients, filter: string) {
    const { message } = (await Array.fromAsync(search.aggregateEvents({ filter, sum: "data.amount" }))).at(
      -1,
    )!;
    if (message.case !== "result") throw new Error("The last message has no result.");
    const { count, complete, keptSince } = message.value;
    return { count: Number(count), complete, keptSince: keptSince && timestampMs(keptSince) };
  }

  /** The id of the first event of a tail that starts before all events. */
  async function tailFromStart({ tail }: Clients, filter: string): Promise<string | undefined> {
    const ending = new AbortController();
    using _ = { [Symbol.dispose]: () => ending.abort() };
    const request = { filter, start: { case: "fromTime", value: { seconds: 1n } } } as const;
    for await (const { message } of tail.tailEvents(request, { signal: ending.signal }))
      if (message.case === "batch") return message.value.events[0]!.cloudEvent!.id;
    return undefined;
  }

  describe.each(["operator", "narrow", "tenant", "viewer"] as const)("for the token of the %s", (name) => {
    test.each(["", "type = reading", 'source = "/devices/1"'])(
      "a sum of expired telemetry is incomplete: %j",
      async (filter) => {
        const { complete, keptSince } = await sum(callers[name], `${SINCE} ${filter}`);
        expect(complete).toBe(false);
        const sinceThen = `time >= "${new Date(keptSince!).toISOString()}" type = reading`;
        expect(await sum(callers[name], sinceThen)).toMatchObject({ count: 1, complete: true });
      },
    );

    test.each(["type = order", 'source = "/shop"', 'source != "/devices/*" type != "weir.*"'])(
      "a sum of old orders is complete: %s",
      async (filter) => {
        expect(await sum(callers[name], `${SINCE} ${filter}`)).toEqual({
          count: 1,
          complete: true,
          keptSince: undefined,
        });
      },
    );

    test("a sum without a start lacks the expired telemetry only if it may match it", async () => {
      expect((await sum(callers[name], "type = reading")).keptSince).toBeGreaterThan(MONTH);
      // A restricted token is always told the start of the long retention, which is 13 months ago.
      const beforeMonth = expect.toSatisfy((time: number) => time < MONTH);
      const ofLong = name === "operator" ? undefined : beforeMonth;
      expect(await sum(callers[name], "type = order")).toMatchObject({ count: 1, keptSince: ofLong });
    });

    test.each([
      `receive_time >= now-1h`,
      `receive_time >= now-1h time < "${AFTER_OLD}"`,
      `time < "${AFTER_OLD}" OR time >= now-1h`,
      `(${SINCE} AND time < "${AFTER_OLD}") OR id = new`,
      `NOT time < "${OLD}"`,
    ])("a sum is incomplete however its filter asks for the expired reading: %#", async (filter) => {
      expect(await sum(callers[name], filter)).toMatchObject({
        complete: false,
        keptSince: expect.any(Number),
      });
    });

    test("a sum of what has arrived since the last expired event is complete", async () => {
      const filter = `receive_time >= "${afterPublishing}" type = reading`;
      expect(await sum(callers[name], filter)).toMatchObject({ complete: true });
    });

    test.each(["type = order", 'source = "/shop"'])("a tail of old orders goes on: %s", async (filter) => {
      expect(await tailFromStart(callers[name], filter)).toBe("old");
    });

    test.each(["", "type = reading", 'source = "/devices/*"'])(
      "a tail that may match the expired telemetry has expired: %j",
      async (filter) => {
        expect((await rejectionOf(tailFromStart(callers[name], filter))).reason).toBe("CURSOR_EXPIRED");
      },
    );

    test("a sum that ends before the short retention began is complete", async () => {
      const [from, before] = [MONTH - DAY_MS, MONTH].map((time) => new Date(time).toISOString());
      expect(await sum(callers[name], `time >= "${from}" time < "${before}"`)).toMatchObject({
        complete: true,
      });
    });
  });

  test("only the operator learns when events expired, and that those of a hidden type did", async () => {
    expect((await sum(callers.operator, `${SINCE} type = heartbeat`)).keptSince).toBe(MONTH + 2 * DAY_MS);
    for (const caller of [callers.narrow, callers.tenant, callers.viewer]) {
      expect((await sum(caller, `${SINCE} type = heartbeat`)).complete).toBe(true);
      // The two days after the readings have expired too, without any events.
      expect((await sum(caller, SINCE)).keptSince).toBeGreaterThanOrEqual(MONTH + 4 * DAY_MS);
    }
  });

  test("weir where names the rule of a stored event, and of an expired one", async () => {
    const where = async (...args: string[]): Promise<string> => {
      const { stdout, stderr } = await runCli(site.weir, "where", ...args);
      return stdout + stderr;
    };
    const short = "The short retention applies: Weir deletes the events of /devices/* after 7 days.";
    expect(await where("/devices/1", "new")).toContain(short);
    expect(await where("/devices/1", "old", "--at", expiredAt)).toContain(short);
    expect(await where("/shop", "old")).toContain(
      "The long retention applies: Weir deletes events after 13 months.",
    );
    expect(await where("/devices/1", "old")).toContain(
      "the short retention has removed events of /devices/* from before",
    );
    expect(await where("/shop", "unknown")).not.toContain("expired");
    const name = formatEventName("/devices/1", "new");
    expect((await site.acme.search.getEventJourney({ name })).retention).toBeUndefined();
  });

  test("weir status names the rule, and counts the space that each retention will free", async () => {
    const rows = await readRows(site.weir);
    expect(rows["storage"]).toContain(
      "Weir deletes the events of /devices/* after 7 days, and deletes other events after 13 months.",
    );
    // Weir measures the periods of the long retention only in PostgreSQL.
    const expected =
      createCluster === undefined
        ? /The short retention will delete [1-9][\d.]* KiB on \S+ UTC: the events of \/devices\/\* dated \S+ UTC\. Retention will delete/
        : /The short retention will delete [1-9][\d.]* \w+ on \S+ UTC: the events of \/devices\/\* dated \S+ UTC\./;
    expect(rows["retention"]).toMatch(expected);
  });

  // Before the resend, whose waiting entries would make every effect unknown.
  test("weir deliveries verify reports an effect that may have expired as unknown, and any other as missing", async () => {
    const { subscriptions, deliveries } = site.operator;
    const subscription = "subscriptions/commands";
    await subscriptions.createSubscription({
      subscriptionId: "commands",
      subscription: { filter: "type = command", destination: { case: "pull", value: {} } },
    });
    const now = new Date().toISOString();
    await site.publish(
      event("/shop", "command", "late", OLD),
      event("/shop", "command", "recent", now),
      event("/devices/1", "reading", "effect", now, { causationid: "late" }),
    );
    const ackIds: string[] = [];
    await vi.waitUntil(async () => {
      const pulled = await deliveries.pullDeliveries({ subscription, maxCount: 2 });
      return ackIds.push(...pulled.deliveries.map(({ ackId }) => ackId)) === 2;
    }, soon);
    await deliveries.ackDeliveries({ subscription, ackIds });
    const verify = async (id: string, type: string, ...more: string[]) => {
      const args = ["--filter", `id = ${id}`, "--expect", `type = ${type}`, "--until", "now", ...more];
      const { code, stdout } = await runCli(site.weir, "deliveries", "verify", subscription, ...args);
      return `${code} ${stdout}`;
    };

    expect(await verify("late", "heartbeat")).toMatch(/^4 unknown .*Its effect may have expired/);
    expect(await verify("late", "reading", "--exactly-one")).toMatch(/^4 unknown .*may have expired/);
    expect(await verify("late", "reading")).toMatch(/^\d 1 of 1 /);
    expect(await verify("late", 'invoice source = "/shop"')).toMatch(/^1 missing /);
    expect(await verify("recent", "heartbeat")).toMatch(/^1 missing /);
  });

  test("a resend brings back an old order, and leaves out expired telemetry", async () => {
    await record(shop.app, { source: "/shop", id: "order", time: OLD });
    await record(shop.app, { source: "/devices/1", id: "expired", time: OLD });
    await record(shop.app, { source: "/devices/1", id: "recent", time: new Date().toISOString() });
    await markAsPublished(shop.owner, { topic: site.weir.topic, partition: 0, offset: 1_000 }, "0s");
    await runCli(site.weir, "outbox", "resend", "shop", "--since", "now-1h", "--yes");
    const { rows } = await shop.owner.query("select id from weir.outbox order by seq");
    expect(rows).toEqual([{ id: "order" }, { id: "recent" }]);
  });

  test("weir status counts the telemetry that was imported into a month that has expired", async () => {
    await site.publish(event("/devices/2", "reading", "imported", OLD));
    await site.weir.startWorker(RETENTION);
    await expect
      .poll(async () => (await runCli(site.weir, "status")).stdout.replaceAll(/\s+/g, " "), soon)
      .toContain(
        "1 event of /devices/* has the long retention, because it arrived after the month had expired",
      );
  });

  describe("a subscription", () => {
    type Request = Parameters<Clients["subscriptions"]["createSubscription"]>[0];
    const validate = ({ subscriptions }: Clients, request: Request) =>
      subscriptions.createSubscription({
        ...request,
        subscriptionId: "checked",
        validateOnly: true,
      } as Request);

    test.each([
      ["operator", "", true],
      ["operator", "type = heartbeat", true],
      ["operator", 'type = unseen source = "/devices/2"', true],
      ["operator", "type = order", false],
      ["operator", 'source = "/shop"', false],
      ["tenant", "type = reading", true],
      ["tenant", "type = heartbeat", false],
    ] as const)(
      "of the %s with the filter %j is warned that its history is short: %s",
      async (name, filter, isWarned) => {
        const subscription = { filter, destination: { case: "pull", value: {} } } as const;
        const { warnings } = await validate(callers[name], {
          subscription,
          startTime: timestampFromMs(MONTH),
        });
        expect(warnings.join().includes("further back than events are kept")).toBe(isWarned);
      },
    );

    test("may wait a month for a payment, but not for a reading", async () => {
      const expecting = (filter: string) =>
        validate(site.operator, {
          subscription: {
            filter: "type = order",
            expect: { filter, match: "subject", within: millis(30 * DAY_MS) },
          },
        });
      await expecting("type = payment");
      expect((await rejectionOf(expecting("type = reading"))).message).toContain(
        "Must be shorter than events are kept",
      );
    });
  });
}
