/** @module-tag kafka */
import { testStoringKills } from "./suites.ts";

// The parts that ingest needs come first, so that events are left for the later kills to interrupt.
testStoringKills({
  eventLog: "kafka",
  events: 3_000,
  kills: 4,
  parts: ["server", "broker", "PostgreSQL", "worker"],
});
