/** @module-tag kafka */
import { describeOutages } from "./outages.ts";

describeOutages("kafkajs");
