/** @module-tag kafka */
import { describeBootstrapping } from "./hung-broker.suite.ts";
import { describeOutages, useOwnBroker } from "./outages.suite.ts";

const ownBroker = useOwnBroker();

describeOutages("kafkajs", ownBroker);
describeBootstrapping("kafkajs", ownBroker);
