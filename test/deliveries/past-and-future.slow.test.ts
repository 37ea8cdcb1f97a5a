/** @module-tag both-logs */
import { randomUUID } from "node:crypto";
import { mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { timestampFromMs, timestampMs } from "@bufbuild/protobuf/wkt";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";

import { DeliveryState, RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";

import {
  createWeirClient,
  PostponeDelivery,
  RejectDelivery,
  RetryDelivery,
  type WeirClient,
  weirErrorOf,
} from "../../sdk/index.ts";
import { describeDelivery } from "../../cli/journey/deliveries.ts";
import { runWithEnv } from "../support/cli/command.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { startConsuming } from "../support/sdk/consuming.ts";
import { createSubscriber } from "../support/deliveries/subscriber.ts";
import { type DeliveryFixture, millis, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";

const DAY = 86_400_000;
const PULL = { case: "pull", value: {} } as const;

let fixture: DeliveryFixture;
let weir: WeirClient;
beforeAll(async () => {
  fixture = await startDeliveryFixture({
    serve: true,
    env: { WEIR_RETENTION: "7d", WEIR_RETENTION_DROP: "false" },
  });
  weir = createWeirClient({ baseUrl: fixture.weir.baseUrl, token: await fixture.weir.token() });
});
afterAll(() => fixture[Symbol.asyncDispose]());

const run = async (words: string) =>
  runWithEnv({ WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: await fixture.weir.token() }, words.split(" "));
const violationOf = (error: unknown) => weirErrorOf(error)?.violations[0]?.field;

/** An ordered pull subscription for a source, with a start time if one is given. */
async function subscribe(source: string, startMs?: number, parent = "") {
  const { subscription } = await weir.subscriptions.createSubscription({
    parent,
    subscriptionId: randomUUID(),
    subscription: { filter: `source = "${source}"`, ordered: true, destination: PULL },
    startTime: startMs === undefined ? undefined : timestampFromMs(startMs),
  });
  return subscription!;
}

/** Makes every step of a recovery fail at its commit, as a crash would, until the result is disposed of. */
async function failRecoveries(): Promise<AsyncDisposable> {
  const run = async (text: string) => void (await queryOnce(fixture.weir.databaseUrl, text));
  await run(
    `create function fail() returns trigger language plpgsql as $$ begin raise object_not_in_prerequisite_state; end $$;
    create trigger fail before update of updated_at on delivery.recovery execute function fail()`,
  );
  return { [Symbol.asyncDispose]: () => run("drop function fail cascade") };
}

describe("a start time", () => {
  it("delivers each event once and in log order, while more are being stored", async () => {
    const feed = await fixture.pull();
    const at = (days: number) => new Date(Date.now() + days * DAY).toISOString();
    await feed.publish(
      { id: "too old", time: at(-3) },
      { id: "0", time: at(0.001) },
      { id: "1", time: at(-1) },
    );
    const ids = Array.from({ length: 30 }, (_, index) => String(index));
    let created: ReturnType<typeof subscribe> | undefined;
    for (const id of ids.slice(2)) {
      if (id === "10") created = subscribe(feed.source, Date.now() - 2 * DAY);
      await feed.publish(id);
    }
    const { name } = await created!;
    const seen: string[] = [];
    const consumer = startConsuming(weir, { ...feed, name }, ({ id }) => seen.push(id));
    await expect.poll(() => seen).toEqual(ids);
    await consumer.stop();
    expect((await weir.subscriptions.getSubscription({ name })).subscription!.condition!.code).toBe(
      "HEALTHY",
    );
  });

  it("holds back new events and shows its progress, and warns of the gap if it is stopped", async () => {
    await using _ = await failRecoveries();
    const feed = await fixture.pull();
    await feed.publish("past");
    const { name, health: first } = await subscribe(feed.source, 1_000);
    await feed.publish("new");
    const { condition, health } = (await weir.subscriptions.getSubscription({ name })).subscription!;
    expect([condition!.code, health!.catchUp]).toMatchObject([
      "CATCHING_UP",
      { ...first!.catchUp, readTime: { seconds: 1n } },
    ]);
    expect((await weir.deliveries.pullDeliveries({ subscription: name })).deliveries).toEqual([]);
    const question = { subscription: name, event: (await feed.delivery("past")).event };
    expect(JSON.stringify(await weir.deliveries.explainDelivery(question))).toContain("is catching up");

    const { recovery } = await weir.deliveries.cancelRecovery({ name: health!.catchUp!.recovery });
    expect(recovery!.warnings).toEqual([expect.stringContaining("leaves a gap")]);
    expect((await weir.deliveries.pullDeliveries({ subscription: name })).deliveries).toMatchObject([
      { event: { cloudEvent: { id: "new" } } },
    ]);
  });

  it("is named by the plan of an ordered subscription's backfill", async () => {
    const feed = await fixture.pull();
    await feed.publish("past");
    const request = {
      subscription: (await subscribe(feed.source)).name,
      mode: RecoveryMode.MISSING,
      since: timestampFromMs(Date.now() - DAY),
    };
    expect((await weir.deliveries.recoverDeliveries(request)).recovery!.warnings).toEqual([
      expect.stringContaining("with a start time"),
    ]);
  });

  it("creates no subscription if its tenant may start no recovery", async () => {
    const parent = `tenants/${randomUUID()}`;
    await fixture.clients.tenants.updateTenant({
      tenant: { name: parent, limits: { recoveries: 0 } },
      updateMask: { paths: ["limits.recoveries"] },
    });
    expect(await subscribe("/any", 0, parent).catch(weirErrorOf)).toMatchObject({ reason: "TENANT_LIMIT" });
    expect((await weir.subscriptions.listSubscriptions({ parent })).subscriptions).toEqual([]);
  });

  it("cannot be in the future", async () => {
    expect(await subscribe("/any", Date.now() + DAY).catch(violationOf)).toBe("start_time");
  });
});

describe("a delay", () => {
  it("holds a webhook's new deliveries until their time, or until one is retried", async () => {
    await using receiver = await startReceiver(() => 200);
    const hook = await fixture.webhook({ url: receiver.url }, { delay: millis(90 * DAY) });
    await hook.publish("late");
    await weir.subscriptions.updateSubscription({
      subscription: { name: hook.name, delay: millis(300) },
      updateMask: { paths: ["delay"] },
    });
    await hook.publish("soon");
    await hook.until("soon", "DELIVERED");
    const { name, event, state, scheduleTime } = await hook.delivery("late");
    const { receiveTime } = (await fixture.clients.search.getEvent({ name: event })).event!;
    expect([state, timestampMs(scheduleTime!)]).toEqual([
      DeliveryState.PENDING,
      timestampMs(receiveTime!) + 90 * DAY,
    ]);
    await weir.deliveries.retryDelivery({ name });
    expect((await hook.until("late", "DELIVERED")).scheduleTime).toBeUndefined();
  });

  it.each([
    ["beyond 90 days", "", false, 90 * DAY + 1],
    ["with coalescing", "", true, DAY],
    ["for a tenant", "tenants/any", false, DAY],
  ])("is rejected %s", async (_, parent, coalesce, ms) => {
    const subscription = { delay: millis(ms), destination: { ...PULL, value: { coalesce } } };
    expect(
      await weir.subscriptions
        .createSubscription({ parent, subscriptionId: "a", subscription })
        .catch(violationOf),
    ).toBe("subscription.delay");
  });
});

describe("a postponement", () => {
  it("uses no attempt, reports nothing, and leaves the subscription healthy", async () => {
    const queue = await fixture.pull();
    await queue.publish("a", "b");
    const [until, onError] = [new Date(Date.now() + 40 * DAY), vi.fn<() => void>()];
    const handler = ({ id }: { id: string }) =>
      Promise.reject(new PostponeDelivery(id === "a" ? { until } : { delayMs: 90 * DAY }));
    const consumer = startConsuming(weir, queue, handler, { onError });
    await expect
      .poll(async () => (await weir.subscriptions.getSubscription({ name: queue.name })).subscription)
      .toMatchObject({
        condition: { code: "HEALTHY" },
        health: { backlog: 0n, scheduled: 2n, lastError: "" },
      });
    await consumer.stop();
    expect(await queue.delivery("a")).toMatchObject({
      attemptCount: 0,
      attempts: [],
      scheduleTime: timestampFromMs(until.getTime()),
    });
    expect(onError).not.toHaveBeenCalled();
  });

  it("is counted, unlike a release, and the count outlasts the delivery's success", async () => {
    const queue = await fixture.pull();
    await queue.publish("a");
    const { name, event } = await queue.delivery("a");
    const pull = async () => {
      const { deliveries } = await weir.deliveries.pullDeliveries({ subscription: queue.name });
      return { subscription: queue.name, ackIds: [deliveries[0]!.ackId] };
    };
    await weir.deliveries.releaseDeliveries(await pull());
    expect((await run(`deliveries get ${name}`)).stdout).not.toContain("Postponed");
    for (const delay of [millis(DAY), millis(2 * DAY)]) {
      await weir.deliveries.releaseDeliveries({ ...(await pull()), delay });
      await weir.deliveries.retryDelivery({ name });
    }
    await weir.deliveries.ackDeliveries(await pull());
    expect((await run(`deliveries get ${name}`)).stdout).toMatch(/^Postponed +2 times$/m);
    expect((await run(`where ${event}`)).stdout).toContain('"postponeCount":2');
    expect(describeDelivery(await queue.delivery("a"))).toContain(", postponed 2 times");
  });

  it("counts when it is returned, as do a retry and a rejection", async () => {
    const queue = await fixture.pull();
    await queue.publish("a", "b", "c");
    const outcomes: Record<string, Error> = {
      a: new PostponeDelivery({ delayMs: DAY }),
      b: new RetryDelivery("Busy", { delayMs: DAY }),
      c: new RejectDelivery("No customer"),
    };
    const handler = vi.fn<(event: { id: string }) => unknown>(({ id }) => outcomes[id]);
    const consumer = startConsuming(weir, queue, handler);
    await expect.poll(() => handler.mock.calls.length).toBe(3);
    await consumer.stop();
    expect(await queue.delivery("a")).toMatchObject({ attemptCount: 0, scheduleTime: expect.anything() });
    expect(await queue.delivery("b")).toMatchObject({ state: DeliveryState.RETRYING });
    expect(await queue.delivery("c")).toMatchObject({ failureReason: "REJECTED" });
  });

  it.each([-2, 100])("lasts for its delay if the consumer's clock is off by %d days", async (days) => {
    const queue = await fixture.pull();
    await queue.publish("a");
    const now = Date.now();
    const clock = vi.spyOn(Date, "now").mockReturnValue(now + days * DAY);
    const postponement = new PostponeDelivery({ delayMs: DAY });
    clock.mockRestore();
    const consumer = startConsuming(weir, queue, () => Promise.reject(postponement));
    await expect.poll(async () => (await queue.delivery("a")).scheduleTime).toBeDefined();
    await consumer.stop();
    expect((timestampMs((await queue.delivery("a")).scheduleTime!) - now) / DAY).toBeCloseTo(1);
  });

  it("of a tenant's delivery is a failed attempt that says why, and the consumer goes on", async () => {
    await fixture.clients.eventTypes.updateEventType({
      eventType: { name: "eventTypes/shown", public: true },
      updateMask: { paths: ["public"] },
    });
    const [tenant, feed] = [await createSubscriber(fixture), await fixture.pull()];
    await tenant.subscribe();
    await feed.publish({ id: "a", type: "shown", tenant: tenant.id });
    const reported = Promise.withResolvers<unknown>();
    const handler = () => Promise.reject(new PostponeDelivery({ delayMs: DAY }));
    const consumer = startConsuming(weir, { ...feed, name: tenant.main }, handler, {
      onError: reported.resolve,
    });
    const error = String(await reported.promise);
    await consumer.stop();
    expect(error).toContain("A tenant's deliveries cannot be postponed");
    expect((await weir.deliveries.listDeliveries({ parent: tenant.main })).deliveries).toMatchObject([
      { lastAttempt: { error } },
    ]);
  });

  it("needs one valid time within 90 days", async () => {
    for (const options of [
      undefined,
      {},
      { until: "tomorrow" },
      { until: new Date("x") },
      { delayMs: "5" },
      { until: new Date(), delayMs: 1 },
    ])
      expect(() => new PostponeDelivery(options as never)).toThrow("either { until }");
    expect(() => new PostponeDelivery({ delayMs: 91 * DAY })).toThrow(RangeError);
    const request = { subscription: "subscriptions/any", dueTime: timestampFromMs(Date.now() + 91 * DAY) };
    expect(await weir.deliveries.releaseDeliveries(request).catch(violationOf)).toBe("due_time");
    for (const seconds of [-1n, 91n * 86_400n])
      expect(
        await weir.deliveries.releaseDeliveries({ ...request, delay: { seconds } }).catch(violationOf),
      ).toBe("delay");
  });
});

it("the CLI shows scheduled deliveries, and counts them as unfinished", async () => {
  const manage = (words: string) => run(`subscriptions ${words}`);
  await run("publish --source /reminders --type a --id 1 --wait");
  await run("publish --source /earlier --type a --wait");
  const create = "create reminders --pull --ordered --filter source=/reminders --delay 2d --since now-1h";
  expect((await manage(`${create} --dry-run`)).stdout).toMatch(/^Start time +20/m);
  expect((await manage(create)).stdout).toMatch(/^Delay +2d$.*^Catch-up +read up to 20/ms);
  await expect
    .poll(async () => (await manage("get reminders")).stdout)
    .toMatch(/^State +active\nConsumers +none\nBacklog +0\nScheduled +1$/m);
  expect((await manage("list")).stdout).toMatch(/^reminders +active +0 +0 +1 +2d /m);
  const [, name, due] = /^(\S+) +pending \(scheduled\) +0 +\S+ +(\S+)Z/m.exec(
    (await run("deliveries list reminders")).stdout,
  )!;
  expect((await run(`deliveries get ${name}`)).stdout).toMatch(new RegExp(`^Scheduled for +${due}`, "m"));
  expect((await run("where /reminders 1")).stdout).toContain(`"scheduleTime":"${due}`);

  expect((await manage("delete reminders")).stderr).toContain("Unfinished or failed deliveries to drop: 1.");
  const updated = await manage("update reminders --delay 0 --filter source=/earlier");
  expect(updated.stdout).not.toContain("Delay");
  expect(updated.stderr).toContain("The backlog stays");
  expect((await run("deliveries recover reminders --mode missing --since now-1h --yes")).stderr).toContain(
    "--ordered --since",
  );
});

describe("settings that conflict", () => {
  const stderrOf = async (words: string): Promise<string> => (await run(words)).stderr;

  it("warn of a maximum age during a catch-up, and keep an ordered one's filter", async () => {
    await using _ = await failRecoveries();
    const settings = "--pull --filter source=/history --since now-1h";
    expect(await stderrOf(`subscriptions create sorted ${settings} --ordered --max-age 1m`)).toContain(
      "EXPIRED",
    );
    expect(await stderrOf("subscriptions update sorted --filter source=/other")).toContain(
      "cannot change during its catch-up",
    );
    expect(await stderrOf(`subscriptions create unsorted ${settings}`)).not.toContain("EXPIRED");
    expect(await stderrOf("subscriptions update unsorted --filter source=/other")).toContain(
      "run a backfill",
    );
  });

  it("warn of expiry behind a delay, but only if it can happen", async () => {
    const queue = await fixture.pull({}, { ordered: true, delay: millis(DAY) });
    await queue.publish("1", "2");
    const update = (flags: string) => stderrOf(`subscriptions update ${queue.name} ${flags}`);
    expect(await update("--max-age 2h")).toBe("");
    expect(await update("--delay 23h")).not.toContain("EXPIRED");

    await using folder = await mkdtempDisposable(join(tmpdir(), "weir-"));
    const file = join(folder.path, "subscriptions.yaml");
    await writeFile(
      file,
      `subscriptions: { ${queue.source.slice(1)}: { ordered: true, pull: {}, retry: { max_age: 2h } } }`,
    );
    expect(await stderrOf(`subscriptions apply ${file} --dry-run`)).toContain("EXPIRED");
    expect(await update("--delay 0")).toContain("EXPIRED");
    expect(await stderrOf(`deliveries retry ${(await queue.delivery("2")).name}`)).toContain("EXPIRED");
  });

  it("warn of what retention removes", async () => {
    const thin = "subscriptions create thin --dry-run --webhook http://127.0.0.1/hook --format thin --delay";
    await expect.poll(() => stderrOf(`${thin} 30d`)).toContain("unable to fetch the payload");
    expect(await stderrOf(`${thin} 6d`)).not.toContain("Warning");
    const past = "subscriptions create past --dry-run --pull --since";
    expect(await stderrOf(`${past} now-60d`)).toContain("may be missing");
    expect(await stderrOf(`${past} now-6d`)).not.toContain("Warning");

    const queue = await fixture.pull({}, { delay: millis(30 * DAY) });
    await queue.publish("new", { id: "old", time: new Date(Date.now() - 6.5 * DAY).toISOString() });
    const cancel = (flags: string) => stderrOf(`deliveries cancel ${queue.name} ${flags}`);
    expect(await cancel("--filter id=new")).not.toContain("retention");
    expect(await cancel("--all --yes")).toContain("an undo may not bring them back");
    const cancelOne = async (id: string) => stderrOf(`deliveries cancel ${(await queue.delivery(id)).name}`);
    expect(await cancelOne("new")).toBe("");
    expect(await cancelOne("old")).toContain("an undo may not bring them back");
  });

  it("warn that a retry takes a finished delivery out of its key's order", async () => {
    const queue = await fixture.pull({}, { ordered: true });
    await queue.publish("1", "2");
    const { name } = await queue.delivery("1");
    expect(await stderrOf(`deliveries retry ${name}`)).toBe("");
    await stderrOf(`deliveries cancel ${name}`);
    expect(await stderrOf(`deliveries retry ${name}`)).toContain("after any later event of its key");
  });
});
