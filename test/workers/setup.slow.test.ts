/** @module-tag kafka */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";

import { expect, test } from "vitest";

import { openBench } from "./bench.ts";

test("npm run migrate reports topics with too few replicas, and how to fix them", async () => {
  await using bench = await openBench();
  const { stdout } = await promisify(execFile)(process.execPath, ["workers/setup.ts"], {
    cwd: join(import.meta.dirname, "../.."),
    env: {
      PATH: process.env["PATH"],
      WEIR_LOG_FORMAT: "json",
      WEIR_DATABASE_URL: bench.databaseUrl,
      WEIR_KAFKA_BROKERS: bench.broker.connection.brokers.join(","),
      WEIR_TOPIC_EVENTS: bench.events,
      WEIR_TOPIC_EVENTS_PARTITIONS: String(bench.partitions),
      WEIR_TOPIC_DEAD_LETTERS: bench.deadLetters,
      WEIR_TOPIC_DEAD_LETTERS_PARTITIONS: "1",
      WEIR_TOPIC_REPLICATION: "3",
    },
  });
  expect(stdout).toContain(`${bench.events} has 1 of 3, ${bench.deadLetters} has 1 of 3`);
  expect(stdout).toContain("kafka-reassign-partitions.sh");
});
