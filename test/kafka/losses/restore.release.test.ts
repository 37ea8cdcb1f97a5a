/** @module-tag kafka */
import { testRestore } from "./restore.suite.ts";

testRestore("kafkajs");
