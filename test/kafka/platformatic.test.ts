/** @module-tag kafka */
import { afterAll, expect, test } from "vitest";

import { describeEventLog } from "../event-log/suite.ts";
import { kafkaBrokers } from "../support/event-log.ts";
import { brokerConnection, harnessOf, openBroker } from "./broker.ts";
import { describeKafkaProtocol } from "./protocol.ts";
import { describeKafkaTopics } from "./topics.ts";

const hasBroker = Boolean(kafkaBrokers());

// The suites cannot be declared without a broker. This test then stands for them among the skipped ones.
test("the run has a broker for the suites of this file", () => {
  expect(hasBroker).toBe(true);
});

if (hasBroker) {
  const broker = await openBroker(brokerConnection(), "platformatic");
  afterAll(() => broker[Symbol.asyncDispose]());

  describeEventLog(harnessOf(broker));
  describeKafkaProtocol(broker);
  describeKafkaTopics(broker);
}
