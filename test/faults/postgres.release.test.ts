import { expect, test } from "vitest";

import { CONNECTION_FAULTS } from "./connections.ts";
import { runCluster, testClusterFaults } from "./faults.suite.ts";

testClusterFaults({ eventLog: "postgres", events: 2_000, parts: ["server", "network", "worker"] });

// No process is restarted in this run, so each must recover by itself.
testClusterFaults({ eventLog: "postgres", events: 2_000, parts: CONNECTION_FAULTS });

test("the run finds the acknowledged events that a failover to an asynchronous standby loses", async () => {
  const postgresSettings = { synchronous_standby_names: "" };

  const result = await runCluster({
    eventLog: "postgres",
    events: 2_000,
    parts: ["server", "primary"],
    postgresSettings,
    tails: 0,
  });

  expect(result.isWell).toBe(false);
  expect(result.lost).not.toEqual([]);
}, 600_000);
