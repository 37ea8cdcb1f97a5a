/** @module-tag kafka */
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { loadKafkaClient } from "#event-log/kafka/client.ts";
import { loadConfig } from "#runtime/config.ts";

import { type Broker, brokerConnection, CLIENTS, createRecordingLogger, openBroker } from "../broker.ts";
import { type SecuredBroker, startSecuredBroker, type User } from "./broker.ts";
import { describeLeastRights } from "./least-rights.ts";
import { describeLogins, type Suite } from "./logins.ts";
import { describeRestrictions } from "./restrictions.ts";

let secured: SecuredBroker;
beforeAll(async () => {
  secured = await startSecuredBroker();
}, 120_000);
afterAll(() => secured[Symbol.asyncDispose]());

describe.each(CLIENTS)("%s", (client) => {
  let broker: Broker;
  beforeAll(async () => {
    broker = await openBroker(brokerConnection(secured.address), client);
  });
  afterAll(() => broker[Symbol.asyncDispose]());

  const suite: Suite = {
    client,
    get secured() {
      return secured;
    },
    get broker() {
      return broker;
    },
  };
  describeLogins(suite);
  describeRestrictions(suite);
  // The modes do not depend on the client, so one run of each covers both.
  describeLeastRights(suite, client === "kafkajs" ? "verify" : "manage");
});

// Last, because it changes the cluster.
describe("with only one replica in sync", () => {
  const SOON = { timeout: 30_000, interval: 100 };
  beforeAll(async () => {
    await secured.addOfflineBrokers();
    await secured.createTopicOn("three-replicas", [1, 2, 3]);
    await secured.createTopicOn("two-replicas", [1, 2]);
    await secured.grant([
      ["server", "WRITE", "TOPIC", "three-replicas"],
      ["server", "WRITE", "TOPIC", "two-replicas"],
    ]);
  }, 180_000);

  test.for(CLIENTS)(
    "%s assumes Weir's own min.insync.replicas for readiness only if it may not read the topic's",
    { timeout: 120_000 },
    async (name) => {
      const client = await loadKafkaClient(name);
      const adminOf = (user: User) =>
        client.createAdmin({
          connection: loadConfig(["kafka"], secured.login(user)).kafka,
          log: createRecordingLogger(),
        });
      await using restricted = adminOf("server");
      await using unrestricted = adminOf("weir");
      await expect
        .poll(() => restricted.probe(["three-replicas"]), SOON)
        .toMatch(/cannot accept writes: it has 1 in-sync replicas and needs 2/);
      await expect.poll(() => restricted.probe(["two-replicas"]), SOON).toBeUndefined();
      // The broker's default is 1.
      await expect.poll(() => unrestricted.probe(["three-replicas"]), SOON).toBeUndefined();
    },
  );
});
