/** @module-tag kafka */
import { afterAll } from "vitest";

import { describeEventLog } from "../event-log/suite.ts";
import { brokerConnection, harnessOf, openBroker } from "./broker.ts";
import { describeKafkaProtocol } from "./protocol.ts";
import { describeKafkaTopics } from "./topics.ts";

const broker = await openBroker(brokerConnection(), "kafkajs");
afterAll(() => broker[Symbol.asyncDispose]());

describeEventLog(harnessOf(broker));
describeKafkaProtocol(broker);
describeKafkaTopics(broker);
