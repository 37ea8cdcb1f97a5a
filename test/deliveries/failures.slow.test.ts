import { timestampMs } from "@bufbuild/protobuf/wkt";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { CLOSED_CIRCUIT } from "#core/deliveries/circuit.ts";
import { AttemptOutcome, DeliveryState, RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";
import { CircuitState, SubscriptionState } from "#gen/weir/v1/subscription_pb.ts";

import { sql } from "../support/server/poison.ts";
import {
  type DeliveryFixture,
  millis,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { type Respond, startReceiver } from "../support/deliveries/receiver.ts";

let fixture: DeliveryFixture;
beforeAll(async () => {
  fixture = await startDeliveryFixture({
    serve: true,
    env: { WEIR_CIRCUIT_PROBE_DELAY: "100ms", WEIR_CIRCUIT_MAX_PROBE_DELAY: "2s" },
  });
});
afterAll(() => fixture[Symbol.asyncDispose]());

const HOUR_MS = 3_600_000;
const SLOWLY = { timeout: 25_000, interval: 400 };
const named = (prefix: string, count: number) =>
  Array.from({ length: count }, (_, index) => `${prefix}-${index}`);
const retry = (...delays: number[]) => ({ retry: { delays: delays.map(millis) } });
const failBad: Respond = ({ eventId }) => (eventId.startsWith("bad") ? 500 : 200);
const answer =
  (status: number, headers: Record<string, string>, body = ""): Respond =>
  (_, response) =>
    void response.writeHead(status, headers).end(body);
const read = async ({ name }: TestSubscription) =>
  (await fixture.clients.subscriptions.getSubscription({ name })).subscription!;
const health = (hook: TestSubscription) => expect.poll(async () => (await read(hook)).health, SLOWLY);
const keyOf = ({ name }: TestSubscription) =>
  `(select key from delivery.subscription where id = '${name.split("/")[1]}')`;

describe("a bad event", () => {
  it("does not hold up a newer one: that is the next probe, and then the bad ones use their attempts", async () => {
    await using receiver = await startReceiver(failBad);
    const hook = await fixture.webhook({ url: receiver.url, maxInFlight: 1 }, retry(10));
    await hook.publish(...named("bad", 100));
    await health(hook).toMatchObject({ circuit: CircuitState.OPEN });

    await hook.publish("good-0", "good-1");
    const sentBefore = receiver.requests.length;
    await health(hook).toMatchObject({ backlog: 0n, failed: 100n, circuit: CircuitState.CLOSED });
    // One probe may have been chosen already.
    expect(receiver.eventIds().indexOf("good-1")).toBeLessThanOrEqual(sentBefore + 1);
    const outcomes = (await hook.deliveries()).map(({ state, attemptCount }) => [state, attemptCount]);
    expect(outcomes).toEqual([
      ...Array(100).fill([DeliveryState.FAILED, 2]),
      ...Array(2).fill([DeliveryState.DELIVERED, 1]),
    ]);
    expect((await read(hook)).state).toBe(SubscriptionState.ACTIVE);
  });

  it("is not probed again while only retries must wait, and a new event goes out at once", async () => {
    await using receiver = await startReceiver(failBad);
    const hook = await fixture.webhook({ url: receiver.url }, retry(HOUR_MS));
    await hook.publish("bad");
    const { name } = await hook.until("bad", "RETRYING");
    const circuit = { ...CLOSED_CIRCUIT, state: "OPEN", failures: 5, retriesHeldUntil: Date.now() + HOUR_MS };
    await sql(
      fixture.weir,
      `update delivery.queue set circuit = '${JSON.stringify(circuit)}' where subscription = ${keyOf(hook)};
       update delivery.subscription set revision = revision + 1 where key = ${keyOf(hook)}`,
    );
    await hook.publish("bad-too");
    await hook.until("bad-too", "RETRYING");
    await fixture.clients.deliveries.retryDelivery({ name });

    await hook.publish("good");
    await hook.until("bad", "FAILED");
    expect(receiver.eventIds().slice(0, 3)).toEqual(["bad", "bad-too", "good"]);
  });

  it("fails on its schedule and releases its key, if the subscription is ordered", async () => {
    await using receiver = await startReceiver(failBad);
    const hook = await fixture.webhook({ url: receiver.url }, { ordered: true, ...retry(10, 10, 10, 10) });
    await hook.publish(
      ...["a", "b"].flatMap((subject) =>
        ["bad", "good"].map((kind) => ({ id: `${kind}-${subject}`, subject })),
      ),
    );
    await health(hook).toMatchObject({ backlog: 0n, failed: 2n });
    for (const key of "ab") {
      const sent = receiver.eventIds().filter((id) => id.endsWith(key));
      expect(sent).toEqual([...Array(5).fill(`bad-${key}`), `good-${key}`]);
    }
  });

  it("keeps its key blocked while the circuit is open, and the probe comes from another key", async () => {
    await using receiver = await startReceiver(failBad);
    const hook = await fixture.webhook({ url: receiver.url }, { ordered: true, ...retry(HOUR_MS) });
    await hook.publish(...named("bad", 5).map((id) => ({ id, subject: id })));
    await health(hook).toMatchObject({ circuit: CircuitState.OPEN });
    await hook.publish(
      { id: "free", subject: "other" },
      ...named("blocked", 30).map((id) => ({ id, subject: "bad-0" })),
    );
    expect((await hook.until("free", "DELIVERED")).attempts).toMatchObject([{ probe: true }]);
    expect(receiver.eventIds().slice(5)).toEqual(["free"]);
  });
});

describe("Retry-After", () => {
  it("on a 503 pauses for longer each time, and uses no attempt", async () => {
    await using receiver = await startReceiver(answer(503, { "retry-after": "0" }));
    const hook = await fixture.webhook({ url: receiver.url }, retry(10));
    await hook.publish("a");
    await expect.poll(async () => (await hook.delivery("a")).attempts.length, SLOWLY).toBeGreaterThan(2);
    const { attempts, attemptCount } = await hook.delivery("a");
    const [, second, third] = attempts.map(({ time }) => timestampMs(time!));
    // The first pause lasts the minimum of 1 s, and the second twice that.
    expect([attemptCount, third! - second! >= 2_000]).toEqual([0, true]);
  });

  it("on a 500 uses an attempt, so the delivery ends", async () => {
    await using receiver = await startReceiver(answer(500, { "retry-after": "1" }));
    const hook = await fixture.webhook({ url: receiver.url }, retry(10));
    await hook.publish("a");
    const { attempts } = await hook.until("a", "FAILED");
    expect(attempts.map(({ outcome }) => outcome)).toEqual([
      AttemptOutcome.RETRYABLE,
      AttemptOutcome.RETRYABLE,
    ]);
  });

  it.each([503, 500])(
    "on a %d ends with a new URL, also for a request that was in flight",
    async (status) => {
      const late = Promise.withResolvers<void>();
      await using old = await startReceiver(async (request, response) => {
        if (request.eventId === "late") await late.promise;
        return answer(status, { "retry-after": "3600" })(request, response);
      });
      await using moved = await startReceiver();
      const hook = await fixture.webhook({ url: old.url, timeout: millis(60_000) }, { ordered: true });
      await hook.publish({ id: "late", subject: "x" });
      await expect.poll(() => old.eventIds()).toEqual(["late"]);
      await hook.publish({ id: "first", subject: "y" }, { id: "second", subject: "y" });
      await hook.until("first", "RETRYING");

      const subscription = {
        name: hook.name,
        destination: { case: "webhook", value: { url: moved.url } },
      } as const;
      await fixture.clients.subscriptions.updateSubscription({ subscription });
      await hook.until("second", "DELIVERED");
      late.resolve();
      await hook.until("late", "DELIVERED");
      expect(moved.eventIds()).toEqual(["first", "second", "late"]);
    },
  );

  it("and the schedule's delay end with a resume, and retry_all_statuses retries a 404", async () => {
    await using receiver = await startReceiver(() => 404);
    const hook = await fixture.webhook(
      { url: receiver.url },
      { retry: { delays: [millis(HOUR_MS)], retryAllStatuses: true } },
    );
    await hook.publish("a");
    await hook.until("a", "RETRYING");
    receiver.respond = () => 200;
    await fixture.clients.subscriptions.resumeSubscription({ name: hook.name });
    expect((await hook.until("a", "DELIVERED")).attemptCount).toBe(2);
  });
});

describe("failed deliveries", () => {
  it("are counted in health, announced at most once an hour, and followed by a recovered event", async () => {
    await using receiver = await startReceiver(() => 404);
    const hook = await fixture.webhook({ url: receiver.url });
    await hook.publish("first");
    const notice = { subscription: hook.name, reason: "The endpoint returned 404." };
    await expect.poll(() => hook.notices("delivery_failed"), SLOWLY).toEqual([{ ...notice, count: 1 }]);

    await hook.publish(...named("later", 9));
    await health(hook).toMatchObject({ failed: 10n, lastFailureTime: {} });
    receiver.respond = () => 200;
    await hook.publish("good");
    await expect.poll(() => hook.notices("recovered"), SLOWLY).toMatchObject([{ subscription: hook.name }]);
    expect(await hook.notices("delivery_failed")).toHaveLength(1);
    expect((await read(hook)).health).toMatchObject({ failed: 10n, lastError: notice.reason });
    const { subscriptions } = await fixture.clients.subscriptions.listSubscriptions({
      failing: true,
      query: hook.source.slice(1),
    });
    expect(subscriptions).toHaveLength(1);

    await sql(
      fixture.weir,
      `update delivery.failure_summary set report_at = report_at - interval '1 h' where subscription = ${keyOf(hook)}`,
    );
    await expect
      .poll(() => hook.notices("delivery_failed"), SLOWLY)
      .toMatchObject([{ count: 1 }, { count: 9 }]);
    const metrics = () => fixture.weir.metrics();
    await expect.poll(metrics, SLOWLY).toMatch(/^weir_deliveries_failed\{state="active"\} [1-9]\d+$/m);
  }, 60_000);

  it("are sent again in log order by a recovery of all, together with delivered and missing ones", async () => {
    await using receiver = await startReceiver(({ eventId }) => (eventId === "failed" ? 400 : 200));
    const hook = await fixture.webhook({ url: receiver.url }, { ordered: true });
    const setFilter = (condition: string) =>
      fixture.clients.subscriptions.updateSubscription({
        subscription: { name: hook.name, filter: `source = "${hook.source}" ${condition}` },
      });
    await setFilter('id != "missing"');
    await hook.publish("first", "missing", "failed", "unwanted", "last");
    const { webhookId } = await hook.until("last", "DELIVERED");
    await setFilter('id != "unwanted"');
    receiver.respond = () => 200;

    const request = { subscription: hook.name, mode: RecoveryMode.ALL, since: millis(Date.now() - HOUR_MS) };
    // "first", "failed" and "last" are retried, of which two had been delivered. "missing" is created.
    const counts = { retried: 3n, replayed: 2n, created: 1n, mayRepeat: 0n };
    expect((await fixture.clients.deliveries.recoverDeliveries(request)).recovery).toMatchObject({ counts });
    const { name } = (await fixture.clients.deliveries.recoverDeliveries({ ...request, dryRun: false }))
      .recovery!;
    await expect
      .poll(() => receiver.eventIds().slice(4), SLOWLY)
      .toEqual(["first", "missing", "failed", "last"]);
    expect(receiver.requests.at(-1)!.headers["webhook-id"]).toBe(webhookId);
    expect((await fixture.clients.deliveries.getRecovery({ name })).recovery).toMatchObject({ counts });
  });

  it("of Weir's own events are counted but not announced, so that they cannot loop, unlike those of forged ones", async () => {
    await using receiver = await startReceiver(() => 400);
    const hook = await fixture.webhook({ url: receiver.url });
    const subscription = { name: hook.name, filter: `source = "${hook.source}" OR subject = "${hook.name}"` };
    await fixture.clients.subscriptions.updateSubscription({ subscription });
    await hook.publish({ id: "a", source: "/weir", type: "weir.subscription.disabled", subject: hook.name });
    // The forged event, and Weir's own event that announces its failure.
    await health(hook).toMatchObject({ failed: 2n });
    expect(
      await sql(
        fixture.weir,
        `select unreported from delivery.failure_summary where subscription = ${keyOf(hook)}`,
      ),
    ).toEqual([{ unreported: 0 }]);
  });

  it("are not what an outage causes: it is announced once as an opened circuit, and then as recovered", async () => {
    await using receiver = await startReceiver(() => 502);
    const hook = await fixture.webhook({ url: receiver.url }, retry(10, HOUR_MS));
    await hook.publish(...named("e", 60));
    await expect
      .poll(() => hook.notices("circuit_opened"), SLOWLY)
      .toMatchObject([{ reason: "The endpoint returned 502." }]);
    expect(await hook.notices("recovered")).toEqual([]);
    receiver.respond = () => 200;
    await expect.poll(() => hook.notices("recovered"), SLOWLY).toHaveLength(1);
    expect([await hook.notices("circuit_opened"), await hook.notices("delivery_failed")]).toMatchObject([
      { length: 1 },
      [],
    ]);
  }, 60_000);
});
