import { randomBytes, randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { expect, it } from "vitest";

import { DeliveryState, RecoveryMode, RecoveryState } from "#gen/weir/v1/delivery_pb.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";

import { weirErrorOf } from "../../sdk/rpc/error.ts";
import { startReceiver } from "../deliveries/receiver.ts";
import { createClients } from "../server/clients.ts";
import { sketch, toMessage } from "../server/events.ts";
import { startWeir } from "../support/weir.ts";
import { checkOutReleased, RELEASES } from "./released.ts";

it("0.2.0 neither matches, sends, recovers nor serves a tenant's subscription", async () => {
  await using receiver = await startReceiver();
  using released = await checkOutReleased(RELEASES["0.2.0"]);
  const env = {
    WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
    WEIR_PERSIST_GROUP: `test.persist.${randomUUID()}`,
    WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
  };
  await using old = await startWeir({ root: released.root, env });
  const shared = {
    WEIR_TOPIC_EVENTS: old.topic,
    WEIR_TOPIC_DEAD_LETTERS: old.deadLetterTopic,
    WEIR_TENANT_ALLOWED_NETWORKS: "127.0.0.0/8",
  };
  await using current = await startWeir({ databaseUrl: old.databaseUrl, env: { ...env, ...shared } });
  const oldApi = createClients(old.baseUrl, await old.token());
  const api = createClients(current.baseUrl, await current.token());
  const publish = (id: string, tenant: string, waitFor: Stage = Stage.UNSPECIFIED) =>
    api.ingest.createEvent({ event: toMessage(sketch({ id, type: "shared", tenant })), waitFor });
  const webhook = (path: string) => ({ case: "webhook", value: { url: `${receiver.url}?${path}` } }) as const;
  const name = "tenants/acme/subscriptions/hook";
  const received = () => receiver.requests.map(({ path, eventId }) => `${path.split("?")[1]} ${eventId}`);

  const oldWorker = await old.startWorker();
  await api.eventTypes.updateEventType({ eventType: { name: "eventTypes/shared", public: true } });
  await api.subscriptions.createSubscription({
    subscriptionId: "all",
    subscription: { destination: webhook("operator") },
  });
  await publish("before", "globex", Stage.STORED);
  await expect.poll(received).toEqual(["operator before"]);

  await api.subscriptions.createSubscription({
    parent: "tenants/acme",
    subscriptionId: "hook",
    subscription: { destination: webhook("acme") },
  });
  await publish("theirs", "acme");
  await publish("other", "globex");
  await expect.poll(() => readFileSync(oldWorker.logFile, "utf8")).toContain("too old for tenants");
  expect((await api.search.searchEvents({ filter: "id = theirs OR id = other" })).events).toEqual([]);
  await oldWorker.stop();

  await current.startWorker({ WEIR_WORKER_ROLES: "persist" });
  await old.startWorker({ WEIR_WORKER_ROLES: "deliver" });
  const { recovery } = await api.deliveries.startRecovery({
    subscription: name,
    mode: RecoveryMode.MISSING,
    since: { seconds: 1n },
    dryRun: false,
  });
  const getRecovery = async () => (await api.deliveries.getRecovery({ name: recovery!.name })).recovery!;
  await expect.poll(async () => (await getRecovery()).error).toContain("too old for this recovery");
  await expect
    .poll(() => received().toSorted())
    .toEqual(["operator before", "operator other", "operator theirs"]);
  const deliveries = async () => (await api.deliveries.listDeliveries({ parent: name })).deliveries;
  expect(await deliveries()).toMatchObject([{ state: DeliveryState.PENDING, attemptCount: 0 }]);
  const lookUps = [name, "subscriptions/acme/hook", "subscriptions/hook"].map((each) =>
    oldApi.subscriptions.getSubscription({ name: each }).catch(weirErrorOf),
  );
  expect(await Promise.all(lookUps)).toMatchObject([
    { reason: "INVALID_NAME" },
    { reason: "INVALID_NAME" },
    { reason: "SUBSCRIPTION_NOT_FOUND" },
  ]);

  await current.startWorker({ WEIR_WORKER_ROLES: "deliver" });
  await expect.poll(async () => (await getRecovery()).state).toBe(RecoveryState.COMPLETED);
  await expect.poll(deliveries).toMatchObject([{ state: DeliveryState.DELIVERED }]);
  expect(received().filter((line) => line.startsWith("acme"))).toEqual(["acme theirs"]);
}, 180_000);
