import { testClusterFaults } from "./faults.suite.ts";

testClusterFaults({
  eventLog: "postgres",
  events: 2_000,
  parts: ["server", "primary", "worker", "stalled standby", "PostgreSQL"],
});
