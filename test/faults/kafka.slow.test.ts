/** @module-tag kafka */
import { testClusterFaults } from "./faults.suite.ts";

testClusterFaults({ eventLog: "kafka", events: 3_000, parts: ["server", "PostgreSQL", "worker", "broker"] });
