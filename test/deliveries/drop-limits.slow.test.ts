import { randomUUID } from "node:crypto";
import { writeFileSync } from "node:fs";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Code } from "@connectrpc/connect";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { MAX_COUNTED_DROPS } from "#core/deliveries/drop-limit.ts";
import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";

import { createWeirDeliveryClient } from "../../sdk/deliveries.ts";
import { runWithEnv, startCommand } from "../support/cli/command.ts";
import { type DeliveryFixture, millis, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { rejectionOf } from "../support/server/clients.ts";
import { sketch, toMessage } from "../support/server/events.ts";

const HOUR = 3_600_000;
const REFUSED = { code: Code.FailedPrecondition, reason: "TOO_MANY_DROPPED_DELIVERIES" };

let fixture: DeliveryFixture;
let env: Record<string, string>;
let emptyFolder: Awaited<ReturnType<typeof mkdtempDisposable>>;
let fileFolder: typeof emptyFolder;

beforeAll(async () => {
  fixture = await startDeliveryFixture({ serve: true });
  env = { WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: await fixture.weir.token() };
  fileFolder = await mkdtempDisposable(join(tmpdir(), "weir-"));
  emptyFolder = await mkdtempDisposable(join(tmpdir(), "weir-"));
});
afterAll(async () => {
  await fixture[Symbol.asyncDispose]();
  await emptyFolder.remove();
  await fileFolder.remove();
});

/** Creates a tenant with a pull subscription to a new public type. Each call of `queue` adds a delivery that is two hours old. */
async function createBacklog() {
  const { eventTypes, subscriptions, ingest, deliveries } = fixture.clients;
  const id = `t${randomUUID().slice(0, 8)}`;
  const tenant = `tenants/${id}`;
  const type = `eventTypes/${id}`;
  const name = `${tenant}/subscriptions/payouts`;
  await eventTypes.updateEventType({ eventType: { name: type, public: true } });
  await subscriptions.createSubscription({
    parent: tenant,
    subscriptionId: "payouts",
    subscription: { destination: { case: "pull", value: {} } },
  });
  return {
    id,
    tenant,
    type,
    name,
    async queue(): Promise<void> {
      const event = toMessage(sketch({ tenant: id, type: id, id: randomUUID() }));
      await ingest.createEvent({ event, waitFor: Stage.STORED }, { timeoutMs: 25_000 });
      const backdate = `update delivery.delivery set age_from = now() - interval '2 h' where event_type = '${id}'`;
      await queryOnce(fixture.weir.databaseUrl, backdate);
    },
    /** Makes the waiting deliveries fail, and returns their names. */
    async fail(): Promise<string[]> {
      const pulled = await deliveries.pullDeliveries({ subscription: name, maxCount: 10 });
      await deliveries.rejectDeliveries({
        subscription: name,
        ackIds: pulled.deliveries.map(({ ackId }) => ackId),
      });
      const listed = await deliveries.listDeliveries({ parent: name, state: DeliveryState.FAILED });
      return listed.deliveries.map((delivery) => delivery.name);
    },
    /** Checks that the subscription, its type and this many pending deliveries are as they were. */
    async expectIntact(pending: number): Promise<void> {
      expect((await eventTypes.getEventType({ name: type })).eventType!.public).toBe(true);
      expect((await subscriptions.getSubscription({ name })).subscription!.retry?.maxAge).toBeUndefined();
      const listed = await deliveries.listDeliveries({ parent: name, state: DeliveryState.PENDING });
      expect(listed.deliveries).toHaveLength(pending);
    },
    expectDropped(): Promise<void> {
      const unfinished = `select from delivery.delivery where event_type = '${id}' and finished_at is null`;
      return expect
        .poll(() => queryOnce(fixture.weir.databaseUrl, unfinished), { timeout: 20_000 })
        .toHaveLength(0);
    },
  };
}

type Backlog = Awaited<ReturnType<typeof createBacklog>>;
type Call = (backlog: Backlog, maxDroppedDeliveries?: number) => Promise<unknown>;

const setMaxAge = (name: string, ms: number) => ({
  subscription: { name, retry: { maxAge: millis(ms) } },
  updateMask: { paths: ["retry.max_age"] },
});

const CHANGES: Record<string, Call> = {
  UpdateSubscription: ({ name }, maxDroppedDeliveries) =>
    fixture.clients.subscriptions.updateSubscription({ ...setMaxAge(name, HOUR), maxDroppedDeliveries }),
  UpdateEventType: ({ type }, maxDroppedDeliveries) =>
    fixture.clients.eventTypes.updateEventType({
      eventType: { name: type, description: "Leaves out public." },
      updateMask: { paths: ["*"] },
      maxDroppedDeliveries,
    }),
  DeleteEventType: ({ type }, maxDroppedDeliveries) =>
    fixture.clients.eventTypes.deleteEventType({ name: type, maxDroppedDeliveries }),
};

const DELETIONS: Record<string, Call> = {
  DeleteSubscription: ({ name }, maxDroppedDeliveries) =>
    fixture.clients.subscriptions.deleteSubscription({ name, maxDroppedDeliveries }),
  DeleteTenant: ({ tenant }, maxDroppedDeliveries) =>
    fixture.clients.tenants.deleteTenant({ name: tenant, dryRun: false, maxDroppedDeliveries }),
};

describe("a call", () => {
  it.each(Object.entries({ ...CHANGES, ...DELETIONS }))(
    "of %s drops no more deliveries than its limit",
    async (_method, call) => {
      const backlog = await createBacklog();
      await backlog.queue();
      await backlog.queue();

      const refusal = await rejectionOf(call(backlog, 1));
      expect(refusal).toMatchObject(REFUSED);
      expect(refusal.message).toMatch(/2 unfinished (or failed )?deliveries/);
      for (const invalid of [-2, MAX_COUNTED_DROPS + 1])
        expect((await rejectionOf(call(backlog, invalid))).code).toBe(Code.InvalidArgument);
      await backlog.expectIntact(2);

      await call(backlog, 2);
    },
  );

  it.each(Object.entries(CHANGES))("of %s drops nothing by default", async (_method, call) => {
    const backlog = await createBacklog();
    await backlog.queue();
    expect(await rejectionOf(call(backlog))).toMatchObject(REFUSED);
    await backlog.expectIntact(1);

    await call(await createBacklog());
  });

  it.each(Object.entries(DELETIONS))(
    "of %s counts the failed deliveries, which it loses",
    async (_method, call) => {
      const backlog = await createBacklog();
      await backlog.queue();
      await backlog.fail();
      await backlog.queue();

      const refusal = await rejectionOf(call(backlog, 1));
      expect(refusal).toMatchObject(REFUSED);
      expect(refusal.message).toContain("2 unfinished or failed deliveries");
      await call(backlog, 2);
    },
  );

  it("that makes a type private drops no failed delivery, which can be retried once the type is public", async () => {
    const { eventTypes, deliveries } = fixture.clients;
    const backlog = await createBacklog();
    await backlog.queue();
    const [failed] = await backlog.fail();
    await eventTypes.deleteEventType({ name: backlog.type });
    await eventTypes.updateEventType({ eventType: { name: backlog.type, public: true } });
    const { delivery } = await deliveries.retryDelivery({ name: failed! });
    expect(delivery!.state).toBe(DeliveryState.PENDING);
  });

  it("by a tenant counts only the failed deliveries that the tenant can see", async () => {
    const { eventTypes, tenants } = fixture.clients;
    const backlog = await createBacklog();
    await backlog.queue();
    await backlog.fail();
    await eventTypes.deleteEventType({ name: backlog.type });
    const deletion = { name: backlog.name, maxDroppedDeliveries: 0 };
    expect(await rejectionOf(fixture.clients.subscriptions.deleteSubscription(deletion))).toMatchObject(
      REFUSED,
    );

    const { secret } = await tenants.createTenantToken({ parent: backlog.tenant });
    const { subscriptions } = createWeirDeliveryClient({ baseUrl: fixture.weir.baseUrl, token: secret });
    const { subscription } = await subscriptions.deleteSubscription(deletion);
    expect(subscription!.health!.failed).toBe(0n);
  });

  it("that only describes a public type, or sets a maximum age that expires nothing, needs no limit", async () => {
    const { eventTypes, subscriptions } = fixture.clients;
    const backlog = await createBacklog();
    await backlog.queue();
    const { eventType } = await eventTypes.updateEventType({
      eventType: { name: backlog.type, description: "A payout" },
    });
    expect(eventType!.public).toBe(true);
    for (const hours of [4, 3, 5]) {
      const { subscription } = await subscriptions.updateSubscription(setMaxAge(backlog.name, hours * HOUR));
      expect(subscription!.health!.backlog).toBe(1n);
    }
  });

  it("that deletes a subscription counts its scheduled deliveries, and has no limit by default", async () => {
    const { subscriptions } = fixture.clients;
    const queue = await fixture.pull({}, { delay: millis(HOUR) });
    await queue.publish("later");
    const limited = subscriptions.deleteSubscription({ name: queue.name, maxDroppedDeliveries: 0 });
    expect(await rejectionOf(limited)).toMatchObject(REFUSED);
    const { subscription } = await subscriptions.deleteSubscription({ name: queue.name });
    expect(subscription!.health!.scheduled).toBe(1n);
  });
});

/** Writes a file that declares a tenant's subscriptions, and returns its path. */
function writeSubscriptions(tenant: string, subscriptions: string): string {
  const path = join(fileFolder.path, `${tenant}.yaml`);
  writeFileSync(path, `tenants: {${tenant}: {subscriptions: {${subscriptions}}}}`);
  return path;
}

describe.each<[string, (backlog: Backlog) => { args: string[]; word: string; plan: string }]>([
  [
    "subscriptions delete",
    ({ name }) => ({ args: [name], word: name, plan: "Unfinished or failed deliveries to drop: 1." }),
  ],
  [
    "subscriptions update",
    ({ name }) => ({
      args: [name, "--max-age", "1h"],
      word: name,
      plan: "1 unfinished delivery fail as EXPIRED",
    }),
  ],
  [
    "subscriptions apply",
    ({ id }) => ({
      args: [writeSubscriptions(id, "payouts: {pull: {}, retry: {max_age: 1h}}")],
      word: "apply",
      plan: "1 unfinished delivery fail as EXPIRED",
    }),
  ],
  [
    "subscriptions apply --prune",
    ({ id }) => ({
      args: [writeSubscriptions(id, "")],
      word: "apply",
      plan: "Unfinished or failed deliveries to drop: 1.",
    }),
  ],
  [
    "tenants delete",
    ({ id }) => ({ args: [id], word: "delete", plan: "drop 1 unfinished or failed delivery" }),
  ],
  ["types push", () => ({ args: [emptyFolder.path, "--prune"], word: "push", plan: "that is 1 delivery" })],
])("weir %s", (command, describeRun) => {
  it("drops no more deliveries than the user confirmed, and any number with --yes", async () => {
    const backlog = await createBacklog();
    await backlog.queue();
    const { args, word, plan } = describeRun(backlog);
    const line = [...command.split(" "), ...args];

    const running = startCommand(line, { cwd: emptyFolder.path, env, isOnTerminal: true });
    await expect.poll(() => running.written, { timeout: 20_000 }).toContain("to confirm:");
    expect(running.written).toContain(plan);
    await backlog.queue();
    running.type(`${word}\n`);
    expect(await running.ended).toMatchObject({
      code: 1,
      stdout: expect.stringMatching(/2 unfinished (or failed )?deliveries, so nothing was changed/),
    });
    await backlog.expectIntact(2);

    expect(await runWithEnv(env, [...line, "--yes"])).toMatchObject({ code: 0 });
    await backlog.expectDropped();
  }, 60_000);
});

it("the plans of deletions count a failed delivery, and confirming one allows it", async () => {
  const backlog = await createBacklog();
  await backlog.queue();
  await backlog.fail();
  const prune = ["subscriptions", "apply", writeSubscriptions(backlog.id, ""), "--prune", "--dry-run"];
  expect((await runWithEnv(env, prune)).stdout).toContain("failed deliveries to drop: 1.");
  const ofTenant = await runWithEnv(env, ["tenants", "delete", backlog.id, "--dry-run"]);
  expect(ofTenant.stdout).toContain("drop 1 unfinished or failed delivery");

  const line = ["subscriptions", "delete", backlog.name];
  const running = startCommand(line, { cwd: emptyFolder.path, env, isOnTerminal: true });
  await expect.poll(() => running.written, { timeout: 20_000 }).toContain("to confirm:");
  expect(running.written).toContain("failed deliveries to drop: 1.");
  running.type(`${backlog.name}\n`);
  expect(await running.ended).toMatchObject({ code: 0, stdout: expect.stringContaining("dropped: 1.") });
}, 60_000);

it("weir consumers restart --to latest does not skip an event that was accepted after its plan", async () => {
  const { group } = fixture.weir;
  const queue = await fixture.pull();
  const accept = (id: string) =>
    fixture.clients.ingest.createEvent({ event: toMessage(sketch({ source: queue.source, id })) });
  expect(await runWithEnv(env, ["consumers", "stop", group])).toMatchObject({ code: 0 });
  await accept("planned");

  const line = ["consumers", "restart", group, "--to", "latest"];
  const running = startCommand(line, { cwd: emptyFolder.path, env, isOnTerminal: true });
  await expect.poll(() => running.written, { timeout: 20_000 }).toContain("to confirm:");
  await accept("later");
  running.type(`${group}\n`);
  expect(await running.ended).toMatchObject({ code: 0 });

  await expect.poll(() => queue.deliveries(), { timeout: 20_000 }).toHaveLength(1);
  await queue.until("later", "PENDING");
}, 60_000);
