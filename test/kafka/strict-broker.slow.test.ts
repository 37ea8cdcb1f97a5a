import { afterAll, beforeAll, expect, test } from "vitest";

import { consume } from "../support/event-log/consuming.ts";
import { brokerConnection, CLIENTS, openBroker } from "../support/kafka/broker.ts";
import { type OwnBroker, startOwnBroker } from "../support/kafka/own-broker.ts";
import { publish } from "../support/server/poison.ts";

let own: OwnBroker;
beforeAll(async () => {
  own = await startOwnBroker({
    properties: () => ({ "group.min.session.timeout.ms": "41000", "group.max.session.timeout.ms": "60000" }),
    // Like Kafka 3.9, it then advertises the requests of the KIP-848 group protocol, and refuses them.
    format: ["--feature", "group.version=0"],
  });
});
afterAll(() => own[Symbol.asyncDispose]());

test.for(CLIENTS)("%s finds a group empty on a broker that has turned KIP-848 off", async (client) => {
  await using broker = await openBroker(brokerConnection(own.address), client);
  expect(await broker.admin.groupMembers(broker.name("group"))).toEqual([]);
});

test.for(CLIENTS)("%s consumes from a broker that demands a long session timeout", async (client) => {
  await using broker = await openBroker(brokerConnection(own.address), client);
  const topic = await broker.topic(1);
  await publish({ brokers: own.address, topic }, [{ value: Buffer.from("a") }]);
  await using consuming = consume(broker, topic);
  await expect.poll(() => consuming.values(), { timeout: 30_000 }).toEqual(["a"]);
  expect(consuming.consumer.unhealthyReason).toBeUndefined();
});
