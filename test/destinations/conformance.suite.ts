import { inspect } from "node:util";
import { afterAll, beforeAll, expect, it } from "vitest";

import { type DestinationMessage } from "#destinations/driver.ts";
import { AttemptOutcome, DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { CircuitState, Lane, SubscriptionState } from "#gen/weir/v1/subscription_pb.ts";

import { weirErrorOf } from "../../sdk/rpc/error.ts";
import {
  type DeliveryFixture,
  millis,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { type Received, type Receiver, type Respond } from "../support/deliveries/receiver.ts";

/** What the suite needs to know of one kind of destination. */
export interface Harness {
  /** Starts a receiver on loopback, which answers with the status that `respond` gives. */
  readonly startReceiver: (respond?: Respond) => Promise<Receiver>;
  /** A destination at a receiver's URL. */
  readonly at: (url: string, options?: Options) => DestinationMessage;
  /** The event that a request carries, as structured JSON, and its webhook id. */
  readonly contentOf: (request: Received) => { readonly event: string; readonly webhookId: unknown };
}

interface Options {
  /** The value of a credential, or "" to keep the stored one. */
  readonly credential?: string;
  readonly timeout?: ReturnType<typeof millis>;
  readonly maxInFlight?: number;
}

let fixture: DeliveryFixture;

const ids = (count: number) => Array.from({ length: count }, (_, index) => `e${index}`);
const retry = (...delays: number[]) => ({ retry: { delays: delays.map(millis) } });
const read = async ({ name }: TestSubscription) =>
  (await fixture.clients.subscriptions.getSubscription({ name })).subscription!;
const drained = (subscription: TestSubscription) =>
  expect.poll(async () => (await read(subscription)).health!.backlog).toBe(0n);

const errorOf = (call: Promise<unknown>) => call.then(() => expect.unreachable(), weirErrorOf);

/** States what every kind of destination must do. */
export function testDestination({ startReceiver, at, contentOf }: Harness): void {
  beforeAll(async () => {
    fixture = await startDeliveryFixture({
      env: {
        WEIR_CIRCUIT_PROBE_DELAY: "100ms",
        WEIR_CIRCUIT_MAX_PROBE_DELAY: "200ms",
        WEIR_DELIVERY_SLOW_AFTER: "1s",
        WEIR_DELIVERY_SLOW_RATE: "100",
      },
    });
  });
  afterAll(() => fixture[Symbol.asyncDispose]());

  it("gets each stored event once, with its exact payload", async () => {
    await using receiver = await startReceiver();
    const hook = await fixture.subscribe(at(receiver.url));
    const data = '{"total": 12345678901234567890}';
    await hook.publish({ id: "first", data, datacontenttype: "application/json" }, ...ids(600));

    await drained(hook);
    expect(receiver.eventIds().toSorted()).toEqual(["first", ...ids(600)].toSorted());
    const request = receiver.requests.find(({ eventId }) => eventId === "first")!;
    expect(contentOf(request).event).toContain(`"data":${data}`);
    const delivery = await hook.delivery("first");
    expect(contentOf(request).webhookId).toBe(delivery.webhookId);
    expect(delivery).toMatchObject({
      state: DeliveryState.DELIVERED,
      attemptCount: 1,
      attempts: [{ outcome: AttemptOutcome.SUCCEEDED, httpStatus: 200 }],
    });
    expect(new Set((await hook.deliveries()).map(({ name }) => name)).size).toBe(601);
  });

  it("is retried on its schedule under one webhook-id, fails, and can be retried by hand", async () => {
    await using receiver = await startReceiver(
      (_, response) => void response.writeHead(500).end("out of\0order"),
    );
    const hook = await fixture.subscribe(at(receiver.url), retry(20, 20));
    await hook.publish("a");

    const failed = await hook.until("a", "FAILED");
    expect(failed).toMatchObject({ failureReason: "RETRIES_EXHAUSTED", attemptCount: 3 });
    expect(failed.attempts.map(({ responsePreview }) => responsePreview)).toEqual(
      Array(3).fill("out of\ufffdorder"),
    );
    receiver.respond = () => 204;
    await fixture.clients.deliveries.retryDelivery({ name: failed.name });
    expect(await hook.until("a", "DELIVERED")).toMatchObject({ attemptCount: 4, failureReason: "" });
    expect(receiver.requests.map((request) => contentOf(request).webhookId)).toEqual(
      Array(4).fill(failed.webhookId),
    );
  });

  it("is disabled by a 410, keeps collecting, and gets everything after a resume", async () => {
    await using receiver = await startReceiver(() => 410);
    const hook = await fixture.subscribe(at(receiver.url));
    await hook.publish("a");
    await expect
      .poll(() => read(hook))
      .toMatchObject({ state: SubscriptionState.DISABLED, disabledReason: expect.stringContaining("410") });

    await hook.publish("b");
    expect((await read(hook)).health!.backlog).toBe(2n);
    receiver.respond = () => 200;
    await fixture.clients.subscriptions.resumeSubscription({ name: hook.name });
    await drained(hook);
    expect(receiver.eventIds().toSorted()).toEqual(["a", "a", "b"]);
  });

  it("loses nothing while its circuit is open, and probes use up no attempt", async () => {
    await using receiver = await startReceiver(() => 503);
    const hook = await fixture.subscribe(at(receiver.url, { maxInFlight: 1 }), retry(50));
    await fixture.clients.subscriptions.pauseSubscription({ name: hook.name });
    await hook.publish(...ids(60));
    await fixture.clients.subscriptions.resumeSubscription({ name: hook.name });
    await expect.poll(async () => (await read(hook)).health!.circuit).toBe(CircuitState.OPEN);
    await expect.poll(() => receiver.requests.length).toBeGreaterThan(8);
    expect((await hook.deliveries()).reduce((sum, { attemptCount }) => sum + attemptCount, 0)).toBe(5);

    receiver.respond = () => 200;
    await drained(hook);
    expect((await hook.deliveries()).map(({ state }) => state)).toEqual(
      Array(60).fill(DeliveryState.DELIVERED),
    );
    expect((await read(hook)).health!.circuit).toBe(CircuitState.CLOSED);
  });

  it("moves to the slow lane while its slots are stuck, loses nothing there, and moves back", async () => {
    const unstuck = Promise.withResolvers<number>();
    await using receiver = await startReceiver(() => unstuck.promise);
    const hook = await fixture.subscribe(at(receiver.url, { timeout: millis(60_000) }));
    await hook.publish(...ids(200));
    await expect.poll(async () => (await read(hook)).health!.lane).toBe(Lane.SLOW);
    await expect.poll(() => receiver.open.max).toBe(50);

    unstuck.resolve(200);
    await drained(hook);
    expect(receiver.eventIds().toSorted()).toEqual(ids(200).toSorted());
    await expect.poll(async () => (await read(hook)).health!.lane).toBe(Lane.FAST);
  });

  it("gets the events of a key in order if it is ordered, and a retry blocks only its own key", async () => {
    await using receiver = await startReceiver(({ eventId }) => (eventId === "stuck" ? 500 : 200));
    const hook = await fixture.subscribe(at(receiver.url), { ordered: true, ...retry(3_600_000) });
    const withKey = (subject: string, names: string[]) => names.map((id) => ({ id, subject }));
    await hook.publish(...withKey("x", ["stuck", "x1", "x2"]), ...withKey("y", ids(40)));

    await hook.until("e39", "DELIVERED");
    const stuck = await hook.until("stuck", "RETRYING");
    expect(receiver.eventIds().filter((id) => id !== "stuck")).toEqual(ids(40));
    await fixture.clients.deliveries.cancelDelivery({ name: stuck.name });
    await drained(hook);
    expect(receiver.eventIds().slice(-2)).toEqual(["x1", "x2"]);
  });

  it("never shows its credential, and does not take it to another origin", async () => {
    const credential = "hunter2-credential";
    await using first = await startReceiver((_, response) => void response.writeHead(403).end(credential));
    await using second = await startReceiver();
    const { subscriptions } = fixture.clients;
    const { name } = await fixture.subscribe(at(first.url, { credential }));
    expect((await subscriptions.testSubscription({ name })).attempt!.responsePreview).toBe("…");
    const stored = (await subscriptions.getSubscription({ name })).subscription!.destination;
    expect(inspect(stored, { depth: null })).not.toContain(credential);

    await subscriptions.updateSubscription({
      subscription: { name, destination: at(second.url, { credential: "" }) },
    });
    expect(await errorOf(subscriptions.testSubscription({ name }))).toMatchObject({
      reason: "CREDENTIALS_MISSING",
    });
    expect(second.requests).toEqual([]);
  });

  it("cannot be in the operator's networks if it is a tenant's", async () => {
    await using receiver = await startReceiver();
    const subscription = { destination: at(receiver.url, { credential: "hunter2" }) };
    const request = { parent: "tenants/acme", subscriptionId: "hook", subscription };
    const error = await errorOf(fixture.clients.subscriptions.createSubscription(request));
    expect(error!.violations).toMatchObject([{ description: expect.stringContaining("private or special") }]);
  });
}
