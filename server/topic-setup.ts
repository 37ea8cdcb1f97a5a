import { setTimeout as sleep } from "node:timers/promises";

import { type Admin, KafkaError } from "#event-log/log.ts";
import {
  describeConfigs,
  describeUnderReplication,
  ensureTopics,
  findTopics,
  type FoundTopic,
  logTopicChanges,
  TopicMismatchError,
  type TopicSettings,
} from "#event-log/kafka/admin/topics.ts";
import { type Logger } from "#runtime/log.ts";
import { type Service } from "#runtime/service.ts";

/** Makes sure that the topics exist, however late the brokers become available. */
export interface TopicSetup extends Service {
  /** Whether the first check has succeeded or failed. Until then `unhealthyReason` names no cause. */
  readonly checked: boolean;
  /** Why the topics are not known to exist. undefined once they are. */
  readonly unhealthyReason: string | undefined;
  /** A warning for operators if a topic has too few replicas, or settings that differ from Weir's. */
  readonly note: string | undefined;
}

const RETRY_MS = 1_000;
const NOT_CHECKED = "the topics have not been checked yet";
/** How long startup waits for unresponsive brokers. */
const FIRST_CHECK_MS = 3_000;
/** How often the topics are inspected. Brokers may still be starting, or an operator may change a topic. */
const CHECK_INTERVAL_MS = 60_000;

/** Options of {@link createTopicSetup}. */
export interface TopicSetupOptions {
  readonly admin: Admin;
  readonly topics: TopicSettings;
  readonly log: Logger;
}

/**
 * Creates the topics, retrying every second until the brokers respond. A topic that does not match the settings ends
 * the process. Once the topics exist they are only inspected, so an operator's changes last until the next start.
 * `ready` resolves after the first attempt, whatever its result, or after FIRST_CHECK_MS: a server without brokers
 * starts and reports that it is not ready.
 */
export function createTopicSetup({ admin, topics: settings, log }: TopicSetupOptions): TopicSetup {
  let unhealthyReason: string | undefined = NOT_CHECKED;
  let wanted = 0;
  let warnings: readonly string[] = [];
  const checked = Promise.withResolvers<void>();

  const setUp = async (): Promise<void> => {
    const topics = await ensureTopics(admin, settings);
    logTopicChanges(log, topics);
    updateNote(topics);
    unhealthyReason = undefined;
    checked.resolve();
  };

  const updateNote = (topics: readonly FoundTopic[]): void => {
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
  };

  return {
    name: "topics",
    ready: checked.promise,
    async run(signal) {
      const timer = setTimeout(checked.resolve, FIRST_CHECK_MS);
      signal.addEventListener("abort", () => clearTimeout(timer), { once: true });
      while (unhealthyReason !== undefined && !signal.aborted) {
        try {
          await setUp();
        } catch (error) {
          if (error instanceof TopicMismatchError) throw error;
          const message = error instanceof Error ? error.message : String(error);
          if (message !== unhealthyReason) {
            const isExpected = error instanceof KafkaError;
            log.warn("Cannot check the topics yet", isExpected ? { reason: message } : { error });
            if (isExpected) log.debug("Topic check failed", { error });
          }
          unhealthyReason = message;
          checked.resolve();
          await sleep(RETRY_MS, undefined, { signal }).catch(() => undefined);
        }
      }
      while (!signal.aborted) {
        await sleep(CHECK_INTERVAL_MS, undefined, { signal }).catch(() => undefined);
        // The readiness probe reports broker failures.
        if (!signal.aborted) await findTopics(admin, settings).then(updateNote, () => undefined);
      }
    },
    get checked() {
      return unhealthyReason !== NOT_CHECKED;
    },
    get unhealthyReason() {
      return unhealthyReason;
    },
    get note() {
      return warnings.length === 0 ? undefined : warnings.join("; ");
    },
  };
}

function describeSingleReplicas(topics: readonly FoundTopic[]): string | undefined {
  const single = topics.filter(({ replication }) => replication === 1).map(({ name }) => name);
  if (single.length === 0) return undefined;
  return `one replica: ${single.join(", ")} are stored on one broker each, so losing its disk loses their records`;
}
