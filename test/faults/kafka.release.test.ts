/** @module-tag kafka */
import { CLUSTER_FAULTS } from "./cluster.ts";
import { testClusterFaults } from "./suites.ts";

testClusterFaults({ eventLog: "kafka", events: 20_000, parts: [...new Set(CLUSTER_FAULTS.kafka)] });
