import { type Logger } from "#runtime/log.ts";
import { type TopicsConfig } from "#runtime/settings/event-log/topics.ts";

import { RequestRefusedError } from "../../errors.ts";
import { type EventLog } from "../../log.ts";
import { isRefusal } from "../errors.ts";
import { type KafkaAdmin } from "./kafka-admin.ts";
import {
  describeConfigs,
  describeUnderReplication,
  type EnsuredTopic,
  ensureTopics,
  findTopics,
  type FoundTopic,
} from "./topics.ts";

/** Sets up and inspects the events and dead-letter topics, and words the results for operators. */
export function createTopicChecks(
  admin: KafkaAdmin,
  settings: TopicsConfig,
): Pick<EventLog, "ensureTopics" | "inspectTopics"> {
  let wanted = 0;
  let warnings: readonly string[] = [];

  function updateWarnings(log: Logger, topics: readonly FoundTopic[]): readonly string[] {
    // Never lowered, because a broker may be down only temporarily.
    wanted = Math.max(wanted, ...topics.map(({ wantedReplication }) => wantedReplication));
    const missing = describeUnderReplication(
      topics.map((topic) => ({ ...topic, wantedReplication: wanted })),
    );
    if (missing !== undefined && !warnings.includes(missing))
      log.warn("Topics have too few replicas", { reason: missing });
    const configs = describeConfigs(topics);
    for (const reason of configs)
      if (!warnings.includes(reason)) log.warn("Check a topic's settings", { reason });
    const replicas = missing ?? describeSingleReplicas(topics);
    warnings = replicas === undefined ? configs : [replicas, ...configs];
    return warnings;
  }

  return {
    async ensureTopics(log, options) {
      const topics = await ensureTopics(admin, settings).catch((error: unknown) => {
        throw isRefusal(error) ? new RequestRefusedError(error.message, { cause: error }) : error;
      });
      logChanges(log, topics);
      if (options?.isVerbose) logLayouts(log, topics);
      return updateWarnings(log, topics);
    },
    inspectTopics: async (log) => updateWarnings(log, await findTopics(admin, settings)),
  };
}

function describeSingleReplicas(topics: readonly FoundTopic[]): string | undefined {
  const single = topics.filter(({ replication }) => replication === 1).map(({ name }) => name);
  if (single.length === 0) return undefined;
  return `one replica: ${single.join(", ")} would lose records with the disk of one broker`;
}

function logChanges(log: Logger, topics: readonly EnsuredTopic[]): void {
  for (const { name: topic, partitions, replication, created, corrected, refused } of topics) {
    if (created) log.info("Topic created", { topic, partitions, replication });
    for (const { config: setting, actual: from, wanted: to } of corrected)
      log.warn("Topic setting corrected", { topic, setting, from, to });
    for (const [setting, reason] of Object.entries(refused))
      log.warn("Kafka refused to change a topic setting", { topic, setting, reason });
  }
}

function logLayouts(log: Logger, topics: readonly EnsuredTopic[]): void {
  for (const { name: topic, partitions, replication, created } of topics) {
    if (!created) log.info("Topic exists", { topic, partitions, replication });
    if (replication === 1) log.warn("A topic has only one replica: losing its disk loses the log", { topic });
  }
}
