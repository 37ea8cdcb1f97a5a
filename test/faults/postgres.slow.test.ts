import { testClusterFaults } from "./faults.suite.ts";

testClusterFaults({
  eventLog: "postgres",
  events: 800,
  partitions: 4,
  parts: ["server", "primary", "worker", "stalled standby", "PostgreSQL"],
});
