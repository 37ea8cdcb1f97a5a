/** @module-tag kafka */
import { afterAll } from "vitest";

import { describeEventLog } from "../event-log/conformance.suite.ts";
import { brokerConnection, harnessOf, openBroker } from "../support/kafka/broker.ts";
import { describeKafkaProtocol } from "./protocol.suite.ts";
import { describeKafkaTopics } from "./topics.suite.ts";

const broker = await openBroker(brokerConnection(), "kafkajs");
afterAll(() => broker[Symbol.asyncDispose]());

describeEventLog(harnessOf(broker));
describeKafkaProtocol(broker);
describeKafkaTopics(broker);
