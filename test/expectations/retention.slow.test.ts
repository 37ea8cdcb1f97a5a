import { tmpdir } from "node:os";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";

import { createEventStore } from "#event-store/postgres/index.ts";
import { listDueExpectations } from "#postgres/deliveries/expectations.ts";
import { confirmRule, readConfirmedRule } from "#postgres/retention/confirmed-rule.ts";
import { createSubscription } from "#postgres/subscriptions/store.ts";

import { checkExpectedRetention } from "../../server/expectations/retention.ts";
import { checkExpectations } from "../../workers/expectations/check.ts";
import { createRuleConsent } from "../../workers/retention/consent.ts";
import { append, DAY_MS, maintain, noonOf, openTestDatabase } from "../support/short-retention.ts";
import { startCommand } from "../support/cli/command.ts";
import { readStatus } from "../support/cli/status.ts";
import { type DeliveryFixture, millis, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { silentLogger } from "../support/logger.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { shortRule } from "../support/retention.ts";

const soon = { timeout: 20_000, interval: 200 };
const { signal } = new AbortController();

describe("with a short retention of 7d for /api", () => {
  const SHORT = { WEIR_RETENTION_SHORT: "7d", WEIR_RETENTION_SHORT_SOURCES: "/api" };
  let fixture: DeliveryFixture;
  let publish: (source: string, type: string) => Promise<void>;

  beforeAll(async () => {
    fixture = await startDeliveryFixture({ serve: true, env: SHORT });
    const begun = `select from consumer.short_part where starts <= now()`;
    await vi.waitUntil(async () => (await queryOnce(fixture.weir.databaseUrl, begun)).length > 0, soon);
    await vi.waitUntil(async () => (await readStatus(fixture.weir)).code === 0, soon);
    const queue = await fixture.pull();
    publish = (source, type) => queue.publish({ id: type, source, type });
  }, 60_000);
  afterAll(() => fixture[Symbol.asyncDispose]());

  const expecting = (filter: string, days: number) => ({
    filter: "type = order",
    expect: { filter, match: "subject", within: millis(days * DAY_MS) },
  });
  const create = (subscriptionId: string, filter: string, days: number) =>
    fixture.clients.subscriptions.createSubscription({
      subscriptionId,
      subscription: expecting(filter, days),
    });

  test("waiting longer for a type that /api sends is refused, and is a problem if it began earlier", async () => {
    await publish("/shop", "payment");
    await publish("/api", "reading");
    await create("earlier", "type = payment", 14);
    expect((await readStatus(fixture.weir)).problems).toEqual({});

    await publish("/api", "payment");
    await expect(create("later", "type = payment", 14)).rejects.toThrow(
      /shorter than events are kept.*source/,
    );
    await create("sooner", "type = payment", 6);
    await create("named", 'type = payment source = "/shop"', 14);
    await create("excluded", 'type = payment source != "/api"', 14);
    expect((await readStatus(fixture.weir)).problems).toEqual({
      "subscriptions/earlier": expect.stringMatching(/waits 2w .* \/api after 7 days/),
    });

    const update = (days: number, ...paths: string[]) =>
      fixture.clients.subscriptions.updateSubscription({
        subscription: {
          ...expecting("type = payment", days),
          name: "subscriptions/earlier",
          description: "Paid",
        },
        updateMask: { paths },
      });
    await update(14, "description");
    await update(14, "filter", "expect");
    await expect(update(13, "expect")).rejects.toThrow(/shorter than events are kept/);
    await update(6, "expect");
    expect((await readStatus(fixture.weir)).problems).toEqual({});
  }, 60_000);

  test("a rule that an expectation outlasts cannot be confirmed, but another can", async () => {
    await publish("/billing", "refund");
    await publish("/devices", "reading");
    await create("refunds", "type = refund", 14);
    const confirm = (sources: string) => {
      const env = {
        ...SHORT,
        WEIR_RETENTION_SHORT_SOURCES: sources,
        WEIR_DATABASE_URL: fixture.weir.databaseUrl,
      };
      return startCommand(["retention", "confirm", "--yes"], { cwd: tmpdir(), env }).ended;
    };
    expect(await confirm("/api,/billing")).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/^Nothing was changed.*subscriptions\/refunds \(2w\)/),
    });
    await using db = openDatabase(fixture.weir.databaseUrl);
    expect((await readConfirmedRule(db))!.rule).toEqual(shortRule(7, "/api"));
    expect((await confirm("/api,/devices")).code).toBe(0);
  }, 60_000);
});

function valuesOf(filter: string, delayMs: number) {
  const destination = { kind: "follow-up", filter, match: "subject" } as const;
  const retry = { delaysMs: [], statuses: [] };
  return {
    description: "",
    filter: "type = order",
    ordered: false,
    retry,
    delayMs,
    destination,
    secrets: null,
  };
}
const REF = { id: "orders", restriction: { tenant: undefined } };

test.each([
  ["a short source", shortRule(7, "/billing"), shortRule(15, "/billing")],
  ["a period", { age: { months: 0, days: 7 }, drop: true }, { age: { months: 0, days: 15 }, drop: true }],
])(
  "a worker does not adopt %s that an expectation outlasts, even without events",
  async (_, tooShort, enough) => {
    const db = await openTestDatabase();
    await confirmRule(db, { drop: false });
    await createSubscription(db, REF, valuesOf('source = "/billing"', 14 * DAY_MS), 1_000);
    const refused = createRuleConsent(db, createEventStore(db), tooShort, silentLogger);
    expect((await refused.check(signal)).inForce).toEqual({ drop: false });
    expect(refused.unconfirmed).toBeDefined();
    const adopted = createRuleConsent(db, createEventStore(db), enough, silentLogger);
    expect((await adopted.check(signal)).inForce).toEqual(enough);
  },
);

test("if Weir looks only after a follow-up has expired, status says so beside the overdue delivery", async () => {
  const db = await openTestDatabase();
  const store = createEventStore(db);
  const rule = shortRule(2, "/api");
  await maintain(db, rule, noonOf(1));
  await createSubscription(db, REF, valuesOf("type = payment", 1), 1_000);
  await append(
    db,
    { id: "order", source: "/shop", type: "order", subject: "a", time: noonOf(1) },
    { id: "payment", source: "/api", type: "payment", subject: "a", time: noonOf(1) + 1 },
  );
  await maintain(db, rule, noonOf(5));
  const findings = async () =>
    (await checkExpectedRetention({ database: db, store, topic: "events" }, signal)).findings;
  expect(await findings()).toEqual([]);

  await expect.poll(() => listDueExpectations(db, 0)).toHaveLength(1);
  await checkExpectations({ db, store }, await listDueExpectations(db, 0), Date.now() + DAY_MS, signal);
  expect(await findings()).toMatchObject([{ code: "FOLLOW_UPS_EXPIRED", resource: "subscriptions/orders" }]);
}, 60_000);
