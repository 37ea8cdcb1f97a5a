/** @module-tag kafka */
import { describeOutages } from "./outages.suite.ts";

describeOutages("kafkajs");
