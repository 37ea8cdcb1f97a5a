import { randomUUID } from "node:crypto";
import { afterAll, beforeAll, expect, test } from "vitest";

import { createEventStore } from "#event-store/postgres/index.ts";
import { applyRetention } from "#postgres/deliveries/cleanup.ts";
import { createDatabase, type Database } from "#postgres/db/pool.ts";
import { purgeFinished } from "#postgres/retention/deliveries.ts";

import { formatTimestamp } from "../../cli/command/time.ts";
import { ErasureState, type WeirAdminClient } from "../../sdk/admin.ts";
import { createWeirClient, type WeirClient } from "../../sdk/index.ts";
import { createOutbox, markHandled } from "../../sdk/outbox.ts";
import {
  type DeliveryFixture,
  millis,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { blocksOf } from "../support/markdown.ts";
import {
  AS_WATCHED,
  type Application,
  begin,
  createApplication,
  markAsPublished,
  record,
} from "../support/outbox/application.ts";
import { silentLogger } from "../support/logger.ts";
import { createTenantClients } from "../support/tenants.ts";
import { type Run, runWithEnv } from "../support/cli/command.ts";

const stack = new AsyncDisposableStack();
let billing: Application;
let fixture: DeliveryFixture;
let client: WeirClient;
let admin: WeirAdminClient;
let db: Database;
let token: string;
beforeAll(async () => {
  billing = stack.use(await createApplication());
  const env = {
    WEIR_OUTBOXES: `billing=${billing.relayUrl}`,
    WEIR_OUTBOX_POLL: "20ms",
    WEIR_OUTBOX_RETRY_DELAY: "10ms",
  };
  fixture = stack.use(await startDeliveryFixture({ serve: true, env }));
  token = await fixture.weir.token();
  client = createWeirClient({ baseUrl: fixture.weir.baseUrl, token });
  admin = await client.admin();
  const limits = { poolSize: 2, statementTimeoutMs: 30_000, connectTimeoutMs: 30_000 };
  db = stack.use(
    createDatabase({
      url: fixture.weir.databaseUrl,
      applicationName: "test",
      logger: silentLogger,
      ...limits,
    }),
  );
});
afterAll(() => stack.disposeAsync());

const cli = (...args: string[]): Promise<Run> =>
  runWithEnv({ WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: token }, args);
const effectType = ({ source }: TestSubscription): string => `invoice.${source.slice(1)}`;
const run = (orders: TestSubscription, ...args: string[]): Promise<Run> =>
  cli("deliveries", "verify", orders.name, "--expect", `type = ${effectType(orders)}`, ...args);

const createTimeOf = async ({ name }: TestSubscription): Promise<string> =>
  formatTimestamp((await client.subscriptions.getSubscription({ name })).subscription!.createTime!);

/** The exit code, the summary, and "id outcome: reason" for each listed delivery. */
async function verify(orders: TestSubscription, ...args: string[]) {
  const until = args.includes("--until") ? [] : ["--until", "now"];
  const since = args.includes("--since") ? [] : ["--since", await createTimeOf(orders)];
  const { code, stdout, stderr } = await run(orders, "--json", ...since, ...until, ...args);
  if (stdout === "") throw new Error(stderr);
  const lines = stdout
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line));
  const { summary } = lines.pop();
  return {
    code,
    ...summary,
    listed: lines.map(({ id, outcome, reason }) => `${id} ${outcome}: ${reason}`).toSorted(),
  };
}

const listing = (...patterns: RegExp[]): unknown[] => patterns.map((each) => expect.stringMatching(each));

async function pull({ name: subscription }: TestSubscription) {
  const { deliveries } = await client.deliveries.pullDeliveries({ subscription, maxCount: 500 });
  return { subscription, ackIds: deliveries.map(({ ackId }) => ackId) };
}

/** Creates a subscription whose consumer has acknowledged these events. */
async function delivered(...events: (string | Record<string, string>)[]): Promise<TestSubscription> {
  const orders = await fixture.pull();
  await orders.publish(...events);
  await client.deliveries.ackDeliveries(await pull(orders));
  return orders;
}

function effect(
  orders: TestSubscription,
  causationid: string,
  rest: Record<string, string> = { weircausationsource: orders.source },
) {
  return { id: randomUUID(), source: "/billing", type: effectType(orders), causationid, ...rest };
}

async function erase(filter: string): Promise<void> {
  const { name } = (await admin.erasures.startErasure({ filter, dryRun: false, cancelDeliveries: true }))
    .erasure!;
  await expect
    .poll(async () => (await admin.erasures.getErasure({ name })).erasure!.state)
    .toBe(ErasureState.COMPLETED);
}

test("the guide's commands find a skipped order, and repair it although its inbox mark was committed", async () => {
  const orders = await fixture.pull({}, { filter: 'source = "/shop"' });
  const block = (has: string): string =>
    blocksOf("docs/guides/verifying.md").find(({ text }) => text.includes(has))!.text;
  const follow = (has: string, from: RegExp, to: string): Promise<Run> => {
    const words = block(has)
      .replace(from, to)
      .replace(/> .*/, "")
      .match(/'.*?'|\S+/g)!;
    return cli(...words.slice(1).map((word) => word.replaceAll("'", "")));
  };
  const period = `--since ${await createTimeOf(orders)} --until now`;
  const check = (has: string): Promise<Run> =>
    follow(has, /invoicing(.*?)(?: --since \S+|$)/m, `${orders.name}$1 ${period}`);
  async function handleOne({ isFixed }: { isFixed: boolean }): Promise<void> {
    const stop = new AbortController();
    let invoice: string | undefined;
    await client.consume(
      orders.name,
      async (event) => {
        using tx = await begin(billing.owner);
        if ((await markHandled(tx, "billing", event)) && isFixed)
          invoice = await createOutbox().record(tx, {
            type: "com.acme.invoice.created",
            source: "/billing",
            causedBy: event,
          });
        await tx.query("commit");
        stop.abort();
      },
      { signal: stop.signal },
    );
    if (invoice !== undefined) await client.search.waitForEvent({ name: invoice });
  }

  await orders.publish({ source: "/shop", id: "order-17" });
  await handleOne({ isFixed: false });
  const found = await check("--json");
  const line = JSON.parse(found.stdout.split("\n")[0]!);
  expect([found.code, line]).toMatchObject([1, { outcome: "missing", source: "/shop", id: "order-17" }]);
  const [{ createTime } = {}] = await orders.deliveries();

  async function retry(): Promise<Run> {
    await follow("deliveries retry", /subscriptions\S+/, line.delivery);
    await handleOne({ isFixed: true });
    return check("deliveries verify");
  }
  expect(await retry()).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(/^missing .*:order-17 .*\n0 of 1 /),
  });
  await billing.owner.query(block("delete from"));
  expect(await retry()).toMatchObject({ code: 0, stdout: expect.stringMatching(/^1 of 1 delivery /) });
  // The repaired delivery stays in the period that reported it.
  expect(await orders.deliveries()).toMatchObject([{ createTime }]);
});

test("finds exactly the events without an effect, across pages and with long and unusual ids", async () => {
  const ids = Array.from({ length: 230 }, (_, n) => `${n} ") OR *:%é\\${"x".repeat(n)}`);
  const precise = { id: "precise", time: new Date().toISOString().replace("Z", "456789Z") };
  const orders = await delivered("other-type", ...ids, precise, "other-source", {
    id: "free",
    data: '{"cents":0}',
  });
  await orders.publish(
    ...[...ids, ids[0]!, "precise"].map((id) => effect(orders, id)),
    { ...effect(orders, "other-type"), type: "mail.sent" },
    effect(orders, "other-source", { weircausationsource: "/elsewhere" }),
  );
  expect(await verify(orders, "--filter", "data.cents != 0")).toMatchObject({
    code: 1,
    verified: 231,
    skipped: 1,
    listed: listing(/^other-source missing/, /^other-type missing/),
  });
});

test("one effect does not vouch for two events with the same id", async () => {
  const twins = [1, 2].map((n) => ({
    id: "twin",
    tenant: `t${n}`,
    time: new Date(Date.now() - n * 1_000).toISOString(),
  }));
  const elsewhere = ["shared", "named"].map((id) => ({ id, source: "/elsewhere" }));
  const orders = await delivered(...twins, "unique", "shared", "named", ...elsewhere);
  await orders.publish(
    effect(orders, "twin"),
    effect(orders, "named"),
    effect(orders, "unique", {}),
    effect(orders, "shared", {}),
  );
  expect(await verify(orders)).toMatchObject({
    code: 4,
    verified: 2,
    listed: listing(/^shared unknown/, /^twin unknown/, /^twin unknown/),
  });
});

test("another subscription's failure event is an effect only if the filter names Weir's own events", async () => {
  const orders = await fixture.pull();
  const filter = `source = "${orders.source}"`;
  const failing = await fixture.pull({}, { filter, failureEvents: true, retry: { maxAttempts: 1 } });
  await orders.publish("a");
  await client.deliveries.ackDeliveries(await pull(orders));
  await client.deliveries.nackDeliveries(await pull(failing));
  await expect.poll(() => failing.notices("event_failed"), { timeout: 25_000 }).toHaveLength(1);
  const period = ["--since", await createTimeOf(orders), "--until", "now"];
  const verified = async (expected: string): Promise<number> => {
    const { stdout } = await cli(
      "deliveries",
      "verify",
      orders.name,
      "--expect",
      expected,
      "--json",
      ...period,
    );
    return JSON.parse(stdout.trim().split("\n").at(-1)!).summary.verified;
  };
  expect([await verified("type = *failed"), await verified("type = weir.*failed")]).toEqual([0, 1]);
});

test("with --exactly-one, an order that was billed twice does not pass", async () => {
  const orders = await delivered("once", "twice", "mixed", "unclear", {
    id: "unclear",
    source: "/elsewhere",
  });
  await orders.publish(
    ...["once", "twice", "twice", "mixed", "unclear"].map((id) => effect(orders, id)),
    ...["mixed", "unclear"].map((id) => effect(orders, id, {})),
  );
  expect(await verify(orders)).toMatchObject({ code: 0, verified: 4 });
  expect(await verify(orders, "--exactly-one")).toMatchObject({
    code: 1,
    verified: 1,
    duplicated: 2,
    listed: listing(/^mixed duplicated/, /^twice duplicated: It led to 2 /, /^unclear unknown/),
  });
});

test("failed, cancelled, unfinished and just finished deliveries do not pass", async () => {
  const orders = await fixture.pull();
  await orders.publish("a");
  await client.deliveries.rejectDeliveries(await pull(orders));
  await orders.publish("b");
  const lease = await pull(orders);
  await orders.publish("c", "d");
  const until = new Date().toISOString();
  await client.deliveries.cancelDelivery({ name: (await orders.delivery("c")).name });
  await client.deliveries.ackDeliveries(lease);
  expect(await verify(orders, "--until", until)).toMatchObject({
    code: 4,
    listed: listing(
      /^a undelivered.*failed/,
      /^b unknown.*recently/,
      /^c undelivered.*cancelled/,
      /^d undelivered.*pending/,
    ),
  });
});

test("leaves out the last minutes and the delay, and does not pass if nothing is left", async () => {
  expect(await run(await delivered("a"))).toMatchObject({
    code: 4,
    stdout: expect.stringContaining("nothing to check"),
  });
  const { stdout } = await run(await fixture.pull({}, { delay: millis(3_600_000) }), "--json");
  expect(Date.now() - Date.parse(JSON.parse(stdout).summary.until)).toBeGreaterThanOrEqual(65 * 60_000);
});

test("an erasure neither hides an event from the filter nor makes an effect count as missing", async () => {
  const orders = await delivered({ id: "private", subject: "paid" }, { id: "public", subject: "paid" });
  await orders.publish(effect(orders, "public"));
  await erase("id = private OR ext.causationid = public");
  expect(await verify(orders, "--filter", "subject = paid")).toMatchObject({
    code: 4,
    listed: listing(/^private unknown: Its event was erased/, /^public unknown: Its effect .* erased/),
  });
  const later = await delivered("unrelated");
  expect(await verify(later)).toMatchObject({ code: 1 });
  // The erased event has the expected type, but is older than this delivery.
  const sameType = ["--expect", `type = "${effectType(orders)}"`, "--until", "now"];
  expect(await cli("deliveries", "verify", later.name, ...sameType)).toMatchObject({ code: 1 });
});

test("an effect that may be held up on its way is unknown", async () => {
  const orders = await delivered("a");
  const doubts = (reason: RegExp) => ({ code: 4, unknown: 1, listed: listing(reason) });
  const { name } = (await admin.consumers.listConsumers({})).consumers[0]!;
  await admin.consumers.pauseConsumer({ name, wait: { seconds: 30n } });
  // It conflicts with the stored event, and so becomes a dead letter.
  const { time } = await client.get((await orders.delivery("a")).event);
  await client.publish({ source: orders.source, id: "a", time, type: "conflict" });
  await expect.poll(() => verify(orders)).toMatchObject(doubts(/the persist worker is behind/));
  expect((await verify(orders)).warnings).toEqual(listing(/may not be stored yet/));
  await admin.consumers.resumeConsumer({ name });
  await expect.poll(() => verify(orders)).toMatchObject(doubts(/dead letter/));

  await billing.owner.query("alter table weir.outbox rename to away");
  expect(await verify(orders)).toMatchObject(doubts(/outboxes\/billing, which is unavailable/));
  await billing.owner.query("alter table weir.away rename to outbox");
  await billing.owner.query(`revoke delete on weir.outbox from ${new URL(billing.relayUrl).username}`);
  await record(billing.app, { id: "bad", extensions: { ...AS_WATCHED, Bad: [1] } });
  expect(await verify(orders)).toMatchObject(doubts(/outboxes\/billing, which is behind/));
  await billing.owner.query(billing.grants.join("\n"));
  await expect.poll(() => verify(orders)).toMatchObject(doubts(/poisoned/));

  await admin.outboxes.discardOutboxEntries({ parent: "outboxes/billing", allPoisoned: true, dryRun: false });
  await cli("dead-letters", "resolve", "--all", "--note", "test", "--yes");
  expect(await verify(orders)).toMatchObject({ code: 1 });
});

test("while a restore has lost events, no effect counts as missing and no run passes", async () => {
  const [billed, complete] = [await delivered("a"), await delivered("b")];
  await complete.publish(effect(complete, "b"));
  // An entry that counts as published but is not in the log, which is what a restore leaves behind.
  using tx = await begin(billing.owner);
  const causedBy = await client.get((await billed.delivery("a")).event);
  await createOutbox().record(tx, { type: effectType(billed), source: "/billing", causedBy });
  await markAsPublished(tx, { topic: fixture.weir.topic, partition: 0, offset: 1_000_000 });
  await tx.query("commit");

  const warnings = listing(/has lost events.*outbox resend billing/);
  const result = await verify(billed);
  expect(result).toMatchObject({ code: 4, listed: listing(/^a unknown: .*lost/), warnings });
  expect(await verify(complete)).toMatchObject({ code: 4, verified: 1, warnings });

  await cli(.../outbox resend .*/.exec(result.warnings[0])![0].split(" "), "--yes");
  await expect.poll(() => verify(billed)).toMatchObject({ code: 0, verified: 1 });
});

test("does not pass if retention has removed a delivery of the period, even that of a much older event", async () => {
  const dayAgo = Date.now() - 86_400_000;
  const orders = await delivered({ id: "old", time: new Date(dayAgo - 3_600_000).toISOString() });
  await orders.publish("new", effect(orders, "new"));
  await client.deliveries.ackDeliveries(await pull(orders));
  await db.pool.query("delete from events.event where id = 'old'");
  expect(await verify(orders, "--filter", "id:*")).toMatchObject({
    code: 4,
    listed: listing(/^old unknown.*expired/),
  });

  await purgeFinished(db, { before: BigInt(dayAgo) * 1_000n }, new AbortController().signal);
  const result = await verify(orders);
  expect(result).toMatchObject({ code: 4, verified: 1, listed: [], warnings: listing(/^Retention/) });
  const advice: string[] = /--since .*/.exec(result.warnings[0])![0].split(" ");
  expect(await verify(orders, ...advice)).toMatchObject({ code: 0, verified: 1 });

  const retention = { deliveredMs: 0, failedMs: 86_400_000, expiryMs: 86_400_000 };
  await applyRetention(db, createEventStore(db), retention, new AbortController().signal);
  const warnings = listing(/^Retention/, /nothing to check/);
  expect(await verify(orders, ...advice)).toMatchObject({ code: 4, warnings });
});

test("the operator can verify a tenant's subscription, and the tenant cannot", async () => {
  const acme = await createTenantClients(fixture.weir, "acme");
  await client.eventTypes.updateEventType({
    eventType: { name: "eventTypes/order.public", public: true },
    updateMask: { paths: ["public"] },
  });
  await acme.subscriptions.createSubscription({
    subscriptionId: "own",
    subscription: { destination: { case: "pull", value: {} } },
  });
  const orders = { ...(await fixture.pull()), name: "tenants/acme/subscriptions/own" };
  await orders.publish({ id: "a", type: "order.public", tenant: "acme" }, effect(orders, "a"));
  await client.deliveries.ackDeliveries(await pull(orders));
  expect(
    await verify({ ...orders, name: "own" }, "--tenant", "acme", "--since", await createTimeOf(orders)),
  ).toMatchObject({
    code: 0,
    verified: 1,
  });
  expect(await run(orders, "--token", acme.token)).toMatchObject({ code: 2, stdout: "" });
});

test("gives no result for a token that cannot see everything, or for bad arguments", async () => {
  const orders = await delivered("a");
  const withScopes = async (scopes: string): Promise<Run> =>
    run(
      orders,
      "--until",
      "now",
      "--token",
      await fixture.weir.token({ scope: `subscriptions.read ${scopes}` }),
    );
  const refusal = (code: number, text: string) => ({
    code,
    stdout: "",
    stderr: expect.stringContaining(text),
  });
  expect(await withScopes("admin.read events.read")).toMatchObject({ code: 1 });
  expect(await withScopes("admin.read events.read:com.*")).toMatchObject(refusal(3, "events.read"));
  expect(await withScopes("events.read")).toMatchObject(refusal(3, "admin.read"));
  expect(await run({ ...orders, name: "nope" })).toMatchObject(refusal(3, "nope"));
  expect(await run(orders, "--filter", "id = a) OR (id = b")).toMatchObject(refusal(2, "filter"));
  expect(await run(orders, "--since", "now-1m")).toMatchObject(refusal(2, "before --until"));
  expect(await run(orders, "--until", "now+1h")).toMatchObject(refusal(2, "future"));
  expect(await cli("deliveries", "verify", orders.name, "--expect", " ")).toMatchObject(refusal(2, "empty"));
});
