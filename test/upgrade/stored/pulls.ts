import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { expect } from "vitest";

import { createEventStore } from "#event-store/postgres/index.ts";
import { RecoveryMode, RecoveryState } from "#gen/weir/v1/delivery_pb.ts";
import { listDueExpectations } from "#postgres/deliveries/expectations.ts";

import { checkExpectations } from "../../../workers/expectations/check.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { queryOnce } from "../../support/postgres/query.ts";
import { isAtLeast } from "../../support/programs/released.ts";
import { type Api, store } from "./api.ts";
import { type Before, eventually, type Kind } from "./kind.ts";
import { deliveryOf, PULL, pull, readSubscriptions, statesOf, subscribe } from "./subscriptions.ts";

const HOUR = { seconds: 3_600n };

export const pulls: Kind = {
  name: "a pull subscription, with deliveries that are acknowledged, leased, retrying and pending",
  since: "0.2.0",
  async write({ api: old }) {
    const subscription = "subscriptions/pulled";
    await subscribe(old, "pulled", {
      description: "Bills each order",
      destination: { case: "pull", value: { lease: HOUR, fairBy: "subject", maxInFlight: 50 } },
      retry: { delays: [HOUR], maxAge: { seconds: 86_400n }, maxAttempts: 5 },
      lateAfter: HOUR,
      expectEvery: HOUR,
      failureEvents: true,
    });
    for (const id of ["acked", "leased", "retrying"]) await store(old, "pulled", id);
    const held: Record<string, string> = {};
    await eventually(async () =>
      Object.keys(Object.assign(held, await pull(old, subscription))),
    ).toHaveLength(3);
    await old.deliveries.ackDeliveries({ subscription, ackIds: [held["acked"]!] });
    await old.deliveries.nackDeliveries({ subscription, ackIds: [held["retrying"]!], error: "Out of stock" });
    await store(old, "pulled", "pending");
    await eventually(() => statesOf(old, subscription)).toHaveProperty("pending");
    return async ({ api }) => {
      await store(api, "pulled", "new");
      await api.deliveries.retryDelivery(await deliveryOf(api, subscription, "retrying"));
      const due: Record<string, string> = {};
      await eventually(async () =>
        Object.keys(Object.assign(due, await pull(api, subscription))).toSorted(),
      ).toEqual(["new", "pending", "retrying"]);
      await api.deliveries.ackDeliveries({ subscription, ackIds: [held["leased"]!, ...Object.values(due)] });
      expect(Object.values(await statesOf(api, subscription))).toEqual(Array(5).fill("DELIVERED"));
    };
  },
  read: (api) => readSubscriptions(api, "subscriptions/pulled"),
};

export const order: Kind = {
  name: "the order of an ordered subscription's deliveries",
  since: "0.2.0",
  async write({ api: old }) {
    const subscription = "subscriptions/ordered";
    await subscribe(old, "ordered", { ...PULL, ordered: true });
    for (const id of ["first", "second"]) await store(old, "ordered", id, { subject: "order-17" });
    await eventually(() => statesOf(old, subscription)).toHaveProperty("second");
    return async ({ api }) => {
      await store(api, "ordered", "third", { subject: "order-17" });
      await eventually(() => statesOf(api, subscription)).toHaveProperty("third");
      for (const id of ["first", "second", "third"]) {
        const due = await pull(api, subscription);
        expect(Object.keys(due)).toEqual([id]);
        await api.deliveries.ackDeliveries({ subscription, ackIds: Object.values(due) });
      }
    };
  },
  read: (api) => readSubscriptions(api, "subscriptions/ordered"),
};

export const ages: Kind = {
  name: "the age of a delivery whose subscription had no maximum age",
  since: "0.2.0",
  async write({ api: old, installation, version }) {
    const name = "subscriptions/aged";
    await subscribe(old, "aged", PULL);
    await store(old, "aged", "old");
    await eventually(() => statesOf(old, name)).toEqual({ old: "PENDING" });
    // Before 0.7.0, such a delivery has no age, and the earliest releases lack the column.
    expect(
      await queryOnce(
        installation.databaseUrl,
        "select to_jsonb(delivery) ->> 'age_from' is not null as has_age from delivery.delivery where source = '/aged'",
      ),
    ).toEqual([{ has_age: isAtLeast(version, "0.7.0") }]);
    return async ({ api }) => {
      await api.subscriptions.updateSubscription({
        subscription: { name, retry: { maxAge: { seconds: 1n } } },
        updateMask: { paths: ["retry.max_age"] },
        maxDroppedDeliveries: 1,
      });
      await eventually(() => statesOf(api, name)).toEqual({ old: "FAILED" });
    };
  },
};

export const delays: Kind = {
  name: "a scheduled delivery",
  since: "0.7.0",
  async write({ api: old }) {
    const name = "subscriptions/delayed";
    await subscribe(old, "delayed", { ...PULL, delay: HOUR });
    await store(old, "delayed", "later");
    await eventually(() => statesOf(old, name)).toEqual({ later: "PENDING" });
    return async ({ api }) => {
      expect(await pull(api, name)).toEqual({});
      await api.deliveries.retryDelivery(await deliveryOf(api, name, "later"));
      expect(Object.keys(await pull(api, name))).toEqual(["later"]);
    };
  },
  read: (api) => readSubscriptions(api, "subscriptions/delayed"),
};

export const expectations: Kind = {
  name: "an event that waits for its follow-up",
  since: "0.9.0",
  async write({ api: old }) {
    const name = "subscriptions/expecting";
    await subscribe(old, "expecting", { expect: { filter: 'source = "/follow-up"', within: HOUR } });
    await store(old, "expecting", "placed", { subject: "order-17" });
    await eventually(() => statesOf(old, name)).toEqual({ placed: "PENDING" });
    return async ({ api, weir }) => {
      await store(api, "follow-up", "paid", { subject: "order-17" });
      // This ends the hour and does a worker's check, which a worker skips in its first 15 seconds.
      await using db = openDatabase(weir.databaseUrl);
      await db.pool.query(`
        update delivery.delivery set (not_before, due_at, age_from) = (created_at, created_at, created_at)
        where source = '/expecting'`);
      const due = await listDueExpectations(db, 0);
      await checkExpectations(
        { db, store: createEventStore(db) },
        due,
        Date.now(),
        AbortSignal.timeout(60_000),
      );
      await eventually(() => statesOf(api, name)).toEqual({ placed: "DELIVERED" });
    };
  },
  read: (api) => readSubscriptions(api, "subscriptions/expecting"),
};

/** Subscribes to the source `/missed`, and starts to recover the event that it already has. */
async function startRecovery({ api, version }: Before, id: string): Promise<string> {
  await subscribe(api, id, { ...PULL, filter: 'source = "/missed"' });
  const since = timestampFromMs(Date.now() - 3_600_000);
  const request = { subscription: `subscriptions/${id}`, since, mode: RecoveryMode.MISSING, dryRun: false };
  const method = (isAtLeast(version, "0.5.0") ? "recoverDeliveries" : "startRecovery") as "recoverDeliveries";
  return (await api.deliveries[method](request)).recovery!.name;
}

async function untilCompleted({ deliveries }: Api, name: string): Promise<void> {
  await eventually(async () => (await deliveries.getRecovery({ name })).recovery!.state).toEqual(
    RecoveryState.COMPLETED,
  );
}

async function expectRecovered(api: Api, id: string): Promise<void> {
  expect(Object.keys(await pull(api, `subscriptions/${id}`))).toEqual(["missed"]);
}

export const recoveries: Kind = {
  name: "a recovery and its deliveries",
  since: "0.2.0",
  async write(before) {
    await store(before.api, "missed", "missed");
    await untilCompleted(before.api, await startRecovery(before, "recovered"));
    return ({ api }) => expectRecovered(api, "recovered");
  },
  read: (api) => readSubscriptions(api, "subscriptions/recovered"),
};

export const filteredRecovery: Kind = {
  name: "a recovery with a filter",
  since: "0.5.0",
  async write({ api: old }) {
    for (const id of ["wanted", "other"]) await store(old, "filtered", id);
    await subscribe(old, "filtered", PULL);
    const subscription = "subscriptions/filtered";
    const since = timestampFromMs(Date.now() - 3_600_000);
    const request = { subscription, since, mode: RecoveryMode.MISSING, filter: "id = wanted", dryRun: false };
    await untilCompleted(old, (await old.deliveries.recoverDeliveries(request)).recovery!.name);
    return async ({ api }) => expect(Object.keys(await pull(api, subscription))).toEqual(["wanted"]);
  },
  read: (api) => readSubscriptions(api, "subscriptions/filtered"),
};

export const runningRecovery: Kind = {
  name: "a recovery that has not finished",
  since: "0.2.0",
  async write(before) {
    const name = await startRecovery(before, "recovering");
    return async ({ api }) => {
      await untilCompleted(api, name);
      await expectRecovered(api, "recovering");
    };
  },
};
