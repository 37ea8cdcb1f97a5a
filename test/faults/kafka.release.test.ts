/** @module-tag kafka */
import { CLUSTER_FAULTS } from "./cluster.ts";
import { CONNECTION_FAULTS, isConnectionFault } from "./connections.ts";
import { testClusterFaults } from "./faults.suite.ts";

testClusterFaults({
  eventLog: "kafka",
  events: 20_000,
  parts: [...new Set(CLUSTER_FAULTS.kafka)].filter((part) => !isConnectionFault(part)),
});

// No process is restarted in this run, so each must recover by itself.
testClusterFaults({ eventLog: "kafka", events: 2_000, parts: CONNECTION_FAULTS });
