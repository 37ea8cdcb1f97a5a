/** @module-tag both-logs */
import { timestampFromMs, timestampMs } from "@bufbuild/protobuf/wkt";
import { afterAll, beforeAll, expect, test } from "vitest";

import { DeliveryState, RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";
import { Provider } from "#gen/weir/v1/signature_pb.ts";

import { createWeirAdminClient } from "../../sdk/admin.ts";
import { createWeirClient, type WeirClient } from "../../sdk/index.ts";
import { runWithEnv } from "../support/cli/command.ts";
import {
  type DeliveryFixture,
  millis,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { untilCompleted } from "../support/deliveries/recovery.ts";
import { queryOnce } from "../support/postgres/query.ts";

const HOUR = millis(3_600_000);
/** These polls wait for Weir's timers, and reading a subscription's health is expensive. */
const SLOWLY = { timeout: 90_000, interval: 1_000 };

let fixture: DeliveryFixture;
let sdk: WeirClient;
let admin: ReturnType<typeof createWeirAdminClient>;
beforeAll(async () => {
  fixture = await startDeliveryFixture({ serve: true });
  const connection = { baseUrl: fixture.weir.baseUrl, token: await fixture.weir.token() };
  [sdk, admin] = [createWeirClient(connection), createWeirAdminClient(connection)];
});
afterAll(() => fixture[Symbol.asyncDispose]());

/** A subscription of the events of the type "created" from its own source. */
async function expecting(rest: object, destination = { case: undefined }): Promise<TestSubscription> {
  const subscription = await fixture.subscribe(destination as never, rest);
  await fixture.clients.subscriptions.updateSubscription({
    subscription: { name: subscription.name, filter: `source = "${subscription.source}" type = created` },
  });
  return subscription;
}
const FOLLOW_UPS = { expect: { filter: "type = paid", within: HOUR } };

const event = (type: string, subject: string) => ({ id: `${type}-${subject}`, type, subject });
const keyOf = ({ name }: TestSubscription) =>
  `(select key from delivery.subscription where 'subscriptions/' || id = '${name}')`;
const get = async ({ name }: TestSubscription) =>
  (await fixture.clients.subscriptions.getSubscription({ name })).subscription!;
const codeOf = (subscription: TestSubscription) => async () => (await get(subscription)).condition!.code;
const findingsOf = async ({ name }: TestSubscription) =>
  (await admin.status.getStatus({})).findings.filter(({ resource }) => resource === name);

/** Moves all of a subscription's deadlines to so many seconds ago. It must expect its events within an hour. */
async function setDeadlines(subscription: TestSubscription, secondsAgo: number): Promise<void> {
  const time = `now() - interval '${secondsAgo} s'`;
  await queryOnce(
    fixture.weir.databaseUrl,
    `update delivery.delivery set (stored_at, created_at, queued_at, age_from, not_before, due_at) = (select t, t, t, t, t, t from (select ${time} as t) as times)
      where subscription = ${keyOf(subscription)} and finished_at is null;
    update delivery.last_match set watched_since = ${time} - interval '1 h', accepted_at = ${time} - interval '1 h' where subscription = ${keyOf(subscription)};
    notify weir_deliveries`,
  );
}

test("a missing follow-up is a warning that names its likely cause, until it comes or is dismissed", async () => {
  const invoices = await expecting(FOLLOW_UPS);
  const { deliveries } = fixture.clients;
  const before = Date.now();
  await invoices.publish(
    event("created", "a"),
    event("created", "b"),
    event("created", "c"),
    event("paid", "a"),
  );
  await invoices.publish({ id: "no-subject", type: "created" });
  const waiting = await invoices.delivery("created-b");
  expect(waiting).toMatchObject({ state: DeliveryState.PENDING, overdue: false, canRetry: false });
  expect(timestampMs(waiting.deadlineTime!)).toBeGreaterThanOrEqual(before + 3_600_000);
  expect(await codeOf(invoices)()).toBe("HEALTHY");

  await fixture.clients.sources.createSource({
    sourceId: "payments",
    source: { scheme: { provider: Provider.STRIPE } },
    secret: "whsec_right",
  });
  await fetch(`${fixture.weir.baseUrl}/v1/inbound/payments`, { method: "POST", body: "{}" });
  await setDeadlines(invoices, 60);
  await expect.poll(codeOf(invoices), SLOWLY).toBe("OVERDUE");
  expect(await invoices.delivery("created-a")).toMatchObject({
    state: DeliveryState.DELIVERED,
    attempts: [],
  });
  expect((await invoices.delivery("no-subject")).waitingFor).toMatch(
    /no text or number in the field to match/,
  );
  const { health } = await get(invoices);
  expect(health).toMatchObject({ overdue: 3n, late: 0n });
  await expect
    .poll(
      async () => (await findingsOf(invoices)).map(({ code, detail }) => `${code} ${detail}`).join("\n"),
      SLOWLY,
    )
    .toMatch(
      new RegExp(
        `^SUBSCRIPTION_OVERDUE 3 events .* ${health!.oldestOverdueDelivery},.* A likely cause: sources/payments rejects requests.*$`,
      ),
    );
  expect((await fetch(`${fixture.weir.baseUrl}/statusz`)).status).toBe(200);
  await expect
    .poll(() => fixture.weir.metrics(), SLOWLY)
    .toMatch(new RegExp(`^weir_subscription_overdue.*${invoices.source.slice(1)}.* 3$`, "m"));

  const paused = await fixture.clients.subscriptions.pauseSubscription({ name: invoices.name });
  expect(paused.subscription).toMatchObject({ condition: { code: "PAUSED" }, health: { overdue: 3n } });
  await fixture.clients.subscriptions.resumeSubscription({ name: invoices.name });

  await invoices.publish(event("paid", "b"));
  await expect
    .poll(
      async () => (await deliveries.retryWaitingDeliveries({ subscription: invoices.name })).count,
      SLOWLY,
    )
    .toBeGreaterThan(0);
  await invoices.until("created-b", "DELIVERED");
  const listed = await deliveries.listDeliveries({ parent: invoices.name, overdue: true });
  expect(listed.deliveries.map(({ overdue }) => overdue)).toEqual([true, true]);

  await invoices.publish(event("created", "not-due"));
  const env = { WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: await fixture.weir.token() };
  const cancel = (...flags: string[]) => runWithEnv(env, ["deliveries", "cancel", invoices.name, ...flags]);
  expect(Object.values(await cancel("--all")).join()).toContain("deadline is still to come");
  expect((await cancel("--overdue")).stdout).toContain("To dismiss: 2 overdue deliveries.");
  expect((await cancel("--overdue", "--yes")).stdout).toBe("Dismissed 2 overdue deliveries.\n");
  expect((await invoices.delivery("created-not-due")).state).toBe(DeliveryState.PENDING);
  expect(await findingsOf(invoices)).toEqual([]);
}, 180_000);

test("nothing is missing until storing has passed the deadline", async () => {
  const both = { ...FOLLOW_UPS, expectEvery: HOUR };
  const [waiting, earlier] = [await expecting(both), await expecting(both)];
  await waiting.publish(event("created", "d"));
  await earlier.publish(event("created", "e"));
  const consumer = { name: `consumers/${fixture.weir.group}`, wait: millis(25_000) };
  await fixture.clients.consumers.pauseConsumer(consumer);
  await sdk.publish({ source: waiting.source, type: "paid", subject: "d" });
  await sdk.publish({ source: waiting.source, type: "created", subject: "f" });

  // Those events came just in time. The pass that judges the earlier deadlines has then also met the later ones.
  await setDeadlines(waiting, 0);
  const isDue = `select from delivery.delivery where subscription = ${keyOf(waiting)} and not_before < now() - interval '7 s'`;
  await expect.poll(() => queryOnce(fixture.weir.databaseUrl, isDue), SLOWLY).toHaveLength(1);
  await setDeadlines(earlier, 600);
  await expect
    .poll(async () => (await get(earlier)).health, SLOWLY)
    .toMatchObject({ silent: true, overdue: 1n });
  expect(await findingsOf(waiting)).toEqual([]);

  await fixture.clients.consumers.resumeConsumer(consumer);
  await waiting.until("created-d", "DELIVERED");
  expect(await findingsOf(waiting)).toEqual([]);
}, 180_000);

test("a sum is incomplete while accepted events are not stored", async () => {
  const orders = await fixture.pull();
  await orders.publish({ id: "a", amount: "10" });
  const query = { filter: `source = "${orders.source}" time >= now-1h`, sum: "ext.amount" };
  const name = `consumers/${fixture.weir.group}`;
  await admin.consumers.pauseConsumer({ name, wait: { seconds: 30n } });
  try {
    await sdk.publish({ source: orders.source, type: "order", extensions: { amount: "5" } });
    const env = { WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: await fixture.weir.token() };
    const narrow = await fixture.weir.token({ scope: "events.read:order" });
    const [stats, printed, restricted] = await Promise.all([
      sdk.stats(query),
      runWithEnv(env, ["stats", "type = order time >= now-1h"]),
      createWeirClient({ baseUrl: fixture.weir.baseUrl, token: narrow }).stats(query),
    ]);
    expect(stats).toMatchObject({ sum: "10", complete: false, storingBehind: true });
    expect(printed.stdout).toMatch(/No events match[^]*may not be stored yet/);
    expect(restricted).toMatchObject({ complete: false, storingBehind: true });
  } finally {
    await admin.consumers.resumeConsumer({ name, wait: { seconds: 30n } });
  }
  await sdk.publish({ source: orders.source, type: "order", extensions: { amount: "1" } });
  expect(await sdk.stats(query)).toMatchObject({ sum: "16", complete: true, storingBehind: false });
});

test("silence says when the last event came, and only a new event or a pause ends it", async () => {
  const watcher = await expecting({ expectEvery: HOUR });
  const pull = await expecting({ expectEvery: HOUR }, { case: "pull", value: {} } as never);
  for (const each of [watcher, pull]) {
    await each.publish(event("created", "g"));
    expect((await get(each)).health!.lastMatchTime).toBeDefined();
    await setDeadlines(each, 60);
  }
  for (const each of [watcher, pull]) await expect.poll(codeOf(each), SLOWLY).toBe("SILENT");
  expect(await watcher.deliveries()).toEqual([]);
  expect(await findingsOf(watcher)).toMatchObject([
    {
      code: "SUBSCRIPTION_SILENT",
      detail: expect.stringMatching(/every 1h, but the last event came at \d{4}-/),
    },
  ]);

  // The server's next heartbeat finds a gap that spans the deadline.
  await queryOnce(
    fixture.weir.databaseUrl,
    "update admin.ingest_heartbeat set beat_at = now() - interval '10 min'",
  );
  await expect
    .poll(async () => (await findingsOf(watcher))[0]!.detail, SLOWLY)
    .toContain("Weir itself was unavailable");

  const { deliveries, subscriptions } = fixture.clients;
  await deliveries.cancelDelivery({ name: (await pull.delivery("created-g")).name });
  const request = {
    subscription: pull.name,
    mode: RecoveryMode.ALL,
    since: timestampFromMs(1),
    dryRun: false,
  };
  await untilCompleted(fixture.clients, (await deliveries.recoverDeliveries(request)).recovery!);
  expect(await codeOf(pull)()).toBe("SILENT");
  await subscriptions.pauseSubscription({ name: pull.name });
  expect(await findingsOf(pull)).toEqual([]);
  await watcher.publish(event("created", "h"));
  expect(await findingsOf(watcher)).toEqual([]);
}, 180_000);

test("starting in the past checks history", async () => {
  const history = await fixture.pull();
  await history.publish(event("created", "i"), event("created", "j"), event("paid", "j"));
  await queryOnce(
    fixture.weir.databaseUrl,
    `update events.event set receive_time = receive_time - interval '2 h' where source = '${history.source}'`,
  );
  const { subscription } = await fixture.clients.subscriptions.createSubscription({
    subscriptionId: "history",
    subscription: { filter: `source = "${history.source}" type = created`, ...FOLLOW_UPS },
    startTime: timestampFromMs(Date.now() - 86_400_000),
  });
  const states = async () =>
    (await fixture.clients.deliveries.listDeliveries({ parent: subscription!.name })).deliveries
      .map(
        ({ event, state, overdue }) =>
          `${event.at(-1)} ${overdue ? "overdue" : Object.keys(DeliveryState)[state]}`,
      )
      .toSorted();
  await expect.poll(states, SLOWLY).toEqual(["i overdue", "j DELIVERED"]);
}, 180_000);
