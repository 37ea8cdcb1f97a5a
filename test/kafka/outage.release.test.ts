/** @module-tag kafka */
import { describeOutages, useOwnBroker } from "./outages.suite.ts";

describeOutages("kafkajs", useOwnBroker());
