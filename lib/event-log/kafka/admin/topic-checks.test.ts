import { expect, test, vi } from "vitest";

import { loadConfig } from "#runtime/config.ts";
import { type Logger } from "#runtime/log.ts";

import { type KafkaAdmin } from "./kafka-admin.ts";
import { createTopicChecks } from "./topic-checks.ts";

const warn = vi.fn<Logger["warn"]>();
const log = { warn } as unknown as Logger;
const topics = {
  ...loadConfig(["topics"], {}).topics,
  events: "events",
  eventsPartitions: 1,
  eventsRetentionMs: 1,
  deadLetters: "dlq",
  deadLettersPartitions: 1,
  deadLettersRetentionMs: 1,
};

/** Topics with this many replicas also have a wrong compression.type. */
const DRIFTED = 5;

/** What one check finds: the replicas of both topics and the number of brokers. */
type ClusterState = readonly [copies: number, brokers: number, minInSync?: "1"];

/** An admin that reports the current state and records which topics are changed. */
function adminOf(now: () => ClusterState, changed: string[]): KafkaAdmin {
  const admin: Pick<KafkaAdmin, "brokerCount" | "describeTopics" | "changeTopic"> = {
    brokerCount: async () => now()[1],
    async describeTopics(names) {
      const [replicas, , minInSync = replicas < 3 ? "1" : "2"] = now();
      const config = new Map([["min.insync.replicas", minInSync]]);
      if (replicas === DRIFTED) config.set("compression.type", "producer");
      const found = { partitions: 1, replication: replicas, inSync: replicas, config };
      return new Map(names.map((name) => [name, { name, ...found }]));
    },
    changeTopic: async (name) => void changed.push(name),
  };
  return admin as KafkaAdmin;
}

/** The note after one check per state, and the topics that were changed. */
async function after(
  ...states: readonly ClusterState[]
): Promise<{ note: unknown; changed: readonly string[] }> {
  const changed: string[] = [];
  let state = states[0]!;
  const checks = createTopicChecks(
    adminOf(() => state, changed),
    topics,
  );
  let warnings = await checks.ensureTopics(log);
  for (state of states.slice(1)) warnings = await checks.inspectTopics(log);
  return { note: warnings.join("; ") || undefined, changed };
}

test("brokers that join after the topics were created are counted, and the note says what to do", async () => {
  const { note } = await after([2, 2], [2, 2], [2, 3]);
  expect(note).toMatch(
    /^too few replicas: events has 2 of 3, .*kafka-reassign-partitions.*WEIR_TOPIC_REPLICATION/,
  );
  const warnings = warn.mock.calls.filter(([message]) => message === "Topics have too few replicas");
  expect(warnings).toEqual([["Topics have too few replicas", { reason: note }]]);
});

test("the note stays while brokers are down, and goes once an operator adds the replicas", async () => {
  expect((await after([2, 3], [2, 2])).note).toMatch("events has 2 of 3");
  expect((await after([2, 3], [2, 3], [2, 3], [3, 3])).note).toBeUndefined();
});

test("added replicas that min.insync.replicas does not require yet are reported", async () => {
  expect((await after([2, 3], [3, 3, "1"])).note).toMatch("events requires only 1 of its 3");
});

test("a single replica on a single broker is reported", async () => {
  expect((await after([1, 1], [1, 1])).note).toMatch(/^one replica: events, dlq /);
});

test("fully replicated topics get no note", async () => {
  expect((await after([3, 3], [3, 3])).note).toBeUndefined();
});

test("settings are corrected only at startup, so an operator's later changes stay and are reported", async () => {
  const { changed, note } = await after([DRIFTED, 5], [DRIFTED, 5], [DRIFTED, 5]);
  expect(changed).toEqual(["events", "dlq"]);
  expect(note).toMatch(/^events has compression.type=producer instead of uncompressed, so /);
});
