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

/** Sees to it that the topics are there, however late the brokers come. */
export interface TopicSetup extends Service {
  /** Whether the brokers have answered or failed yet; until then the fault says nothing of why. */
  readonly checked: boolean;
  /** Why the topics are not known to be there; undefined once they are. */
  readonly unhealthyReason: string | undefined;
  /** What an operator should know: that the log has one copy, or fewer than it could have. */
  readonly note: string | undefined;
}

const RETRY_MS = 1_000;
const NOT_CHECKED = "the topics were not looked at yet";
/** How long the start of the process waits for brokers that do not answer. */
const FIRST_CHECK_MS = 3_000;
/** How often the copies are counted: brokers may still have been starting, and an operator adds what is missing. */
const CHECK_INTERVAL_MS = 60_000;

/** What seeing to the topics needs. */
export interface TopicSetupOptions {
  readonly admin: Admin;
  readonly topics: TopicSettings;
  readonly log: Logger;
}

/**
 * Makes the topics, again every second until the brokers answer. It is ready once it has looked, whatever it found, or
 * soon: a server whose brokers are away starts, and says that it is not ready. A mismatch ends the process. Once they are there it only looks:
 * what an operator changes stays until the next start.
 */
export function createTopicSetup({ admin, topics: settings, log }: TopicSetupOptions): TopicSetup {
  let unhealthyReason: string | undefined = NOT_CHECKED;
  let note: string | undefined;
  let wanted = 0;
  const checked = Promise.withResolvers<void>();

  const setUp = async (): Promise<void> => {
    const topics = await ensureTopics(admin, settings);
    for (const { name, partitions, replication, created, drifted } of topics) {
      if (created) log.info("Topic made", { topic: name, partitions, replication });
      if (drifted.length > 0)
        log.warn("Settings of a topic were put right", { topic: name, settings: drifted });
    }
    unhealthyReason = undefined;
    checked.resolve();
  };

  const checkReplicas = async (): Promise<void> => {
    const topics = await findTopics(admin, settings);
    // Brokers that are away for a while are no reason to want fewer.
    wanted = Math.max(wanted, ...topics.map(({ wantedReplication }) => wantedReplication));
    const missing = describeUnderReplication(
      topics.map((topic) => ({ ...topic, wantedReplication: wanted })),
    );
    if (missing !== undefined && missing !== note) log.warn("Topics lack copies", { reason: missing });
    const single = topics.filter(({ replication }) => replication === 1).map(({ name }) => name);
    note =
      missing ??
      (single.length === 0
        ? undefined
        : `one copy: ${single.join(", ")} are on one broker each, and a lost disk is a lost log`);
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
            log.warn("The topics cannot be looked at yet", isExpected ? { reason: message } : { error });
            if (isExpected) log.debug("Why the topics cannot be looked at", { error });
          }
          unhealthyReason = message;
          checked.resolve();
          await sleep(RETRY_MS, undefined, { signal }).catch(() => undefined);
        }
      }
      while (!signal.aborted) {
        // What fails here is told by the probe of the brokers.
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
