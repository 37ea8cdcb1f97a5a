import { setTimeout as sleep } from "node:timers/promises";
import { type Admin, KafkaError } from "#kafka/ports.ts";
import {
  ensureTopics,
  findTopics,
  describeUnderReplication,
  TopicMismatchError,
  type TopicSettings,
} from "#kafka/admin/topics.ts";
import { type Logger } from "#runtime/log.ts";
import { type Service } from "#runtime/service.ts";

/** Makes sure that the topics exist, however late the brokers become available. */
export interface TopicSetup extends Service {
  /** Whether the first check has succeeded or failed. Until then `unhealthyReason` names no cause. */
  readonly checked: boolean;
  /** Why the topics are not known to exist. undefined once they are. */
  readonly unhealthyReason: string | undefined;
  /** A warning for operators if a topic has one replica, or fewer than it could have. */
  readonly note: string | undefined;
}

const RETRY_MS = 1_000;
const NOT_CHECKED = "the topics have not been checked yet";
/** How long startup waits for unresponsive brokers. */
const FIRST_CHECK_MS = 3_000;
/** How often replicas are counted. Brokers may still be starting, or an operator may add replicas. */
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
  let note: string | undefined;
  let wanted = 0;
  const checked = Promise.withResolvers<void>();

  const setUp = async (): Promise<void> => {
    const topics = await ensureTopics(admin, settings);
    for (const { name, partitions, replication, created, drifted } of topics) {
      if (created) log.info("Topic created", { topic: name, partitions, replication });
      if (drifted.length > 0) log.warn("Topic settings corrected", { topic: name, settings: drifted });
    }
    unhealthyReason = undefined;
    checked.resolve();
  };

  const checkReplicas = async (): Promise<void> => {
    const topics = await findTopics(admin, settings);
    // Never lowered, because a broker may be down only temporarily.
    wanted = Math.max(wanted, ...topics.map(({ wantedReplication }) => wantedReplication));
    const missing = describeUnderReplication(
      topics.map((topic) => ({ ...topic, wantedReplication: wanted })),
    );
    if (missing !== undefined && missing !== note)
      log.warn("Topics have too few replicas", { reason: missing });
    const single = topics.filter(({ replication }) => replication === 1).map(({ name }) => name);
    note =
      missing ??
      (single.length === 0
        ? undefined
        : `one replica: ${single.join(", ")} are stored on one broker each, so losing its disk loses their records`);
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
        // The readiness probe reports broker failures.
        await checkReplicas().catch(() => undefined);
        await sleep(CHECK_INTERVAL_MS, undefined, { signal }).catch(() => undefined);
      }
    },
    get checked() {
      return unhealthyReason !== NOT_CHECKED;
    },
    get unhealthyReason() {
      return unhealthyReason;
    },
    get note() {
      return note;
    },
  };
}
