/** @module-tag kafka */
import { beforeAll, describe, expect, test } from "vitest";

import { loadKafkaClient } from "#event-log/kafka/client.ts";
import { loadConfig } from "#runtime/config.ts";

import { CLIENTS, createRecordingLogger } from "../../support/kafka/broker.ts";
import { type User } from "./broker.ts";
import { describeLeastRights } from "./least-rights.suite.ts";
import { describeLogins } from "./logins.suite.ts";
import { describeRestrictions } from "./restrictions.suite.ts";
import { useClient, useSecuredBroker } from "./fixture.ts";

const shared = useSecuredBroker();

describe("kafkajs", () => {
  const suite = useClient(shared, "kafkajs");
  describeLogins(suite);
  describeRestrictions(suite);
  describeLeastRights(suite, "verify");
});

describe("platformatic", () => {
  const suite = useClient(shared, "platformatic");
  describeRestrictions(suite);
  // The modes do not depend on the client, so one run of each covers both.
  describeLeastRights(suite, "manage");
});

// Last, because it changes the cluster.
describe("with only one replica in sync", () => {
  const SOON = { timeout: 30_000, interval: 100 };
  beforeAll(async () => {
    await shared.secured.addOfflineBrokers();
    await shared.secured.createTopicOn("three-replicas", [1, 2, 3]);
    await shared.secured.createTopicOn("two-replicas", [1, 2]);
    await shared.secured.grant([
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
          connection: loadConfig(["kafka"], shared.secured.login(user)).kafka,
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
