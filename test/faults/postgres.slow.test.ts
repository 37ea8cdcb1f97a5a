import { testClusterFaults } from "./suites.ts";

testClusterFaults({
  eventLog: "postgres",
  events: 2_000,
  parts: ["server", "primary", "worker", "stalled standby", "PostgreSQL"],
});
