/** @module-tag kafka */
import { testClusterFaults } from "./faults.suite.ts";

testClusterFaults({
  eventLog: "kafka",
  events: 800,
  partitions: 4,
  parts: ["server", "PostgreSQL", "worker", "broker"],
});
