import { testStoringKills } from "./suites.ts";

// Ingest waits only for PostgreSQL, so it comes first, and events are left for the later kills to interrupt.
testStoringKills({
  eventLog: "postgres",
  events: 2_000,
  kills: 3,
  parts: ["PostgreSQL", "server", "worker"],
});
