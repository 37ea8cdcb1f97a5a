import { setTimeout as sleep } from "node:timers/promises";

import { publicTextOf } from "#core/public-text.ts";
import { EventLogError, TopicMismatchError } from "#event-log/errors.ts";
import { type EventLog } from "#event-log/log.ts";
import { within } from "#event-log/waiting.ts";
import { type Logger } from "#runtime/log.ts";
import { repeat } from "#runtime/periodic.ts";
import { type Service } from "#runtime/service.ts";

/** Makes sure that the topics exist, however late the log becomes available. */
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
const NOT_OWN =
  "the events topic does not exist, and PostgreSQL has not confirmed that Kafka is this installation's event log. " +
  "Make PostgreSQL available, or unset WEIR_KAFKA_BROKERS if the log is in PostgreSQL";
/** How long startup waits for an unresponsive log. */
const FIRST_CHECK_MS = 3_000;
/** How long the server waits to note the offsets. Ingest must not depend on PostgreSQL, and the workers note them too. */
const NOTE_MS = 1_000;
/** How often the topics are inspected. Replicas may still be starting, or an operator may change a topic. */
const CHECK_INTERVAL_MS = 60_000;

/** Options of {@link createTopicSetup}. */
export interface TopicSetupOptions {
  readonly eventLog: Pick<EventLog, "ensureTopics" | "inspectTopics">;
  /** Whether the log is known to be the installation's. Until it is, no topic is created. */
  readonly isOwnLog: () => Promise<boolean>;
  /** Remembers the offsets of the events topic, so that Weir can tell a loss even in a partition that it has never read. */
  readonly noteRanges?: () => Promise<void>;
  readonly log: Logger;
}

/**
 * Creates the topics, retrying every second until the log responds. A topic that does not match the settings ends
 * the process. Once the topics exist they are only inspected, so an operator's changes last until the next start.
 * `ready` resolves after the first attempt, whatever its result, or after FIRST_CHECK_MS: a server without its log
 * starts and reports that it is not ready.
 */
export function createTopicSetup({ eventLog, isOwnLog, noteRanges, log }: TopicSetupOptions): TopicSetup {
  let unhealthyReason: string | undefined = NOT_CHECKED;
  let warnings: readonly string[] = [];
  const checked = Promise.withResolvers<void>();

  async function tryToNoteRanges(): Promise<void> {
    if (noteRanges === undefined) return;
    await within(NOTE_MS, "Noting the log's offsets", noteRanges()).catch((error: unknown) => {
      log.debug("Could not note the log's offsets", { error });
    });
  }

  return {
    name: "topics",
    ready: checked.promise,
    async run(signal) {
      const timer = setTimeout(checked.resolve, FIRST_CHECK_MS);
      signal.addEventListener("abort", () => clearTimeout(timer), { once: true });
      while (unhealthyReason !== undefined && !signal.aborted) {
        try {
          if (!(await isOwnLog())) throw new EventLogError(NOT_OWN);
          warnings = await eventLog.ensureTopics(log);
          await tryToNoteRanges();
          unhealthyReason = undefined;
          checked.resolve();
        } catch (error) {
          if (error instanceof TopicMismatchError) throw error;
          const message = error instanceof Error ? error.message : String(error);
          if (publicTextOf(error) !== unhealthyReason) {
            const isExpected = error instanceof EventLogError;
            log.warn("Cannot check the topics yet", isExpected ? { reason: message } : { error });
            if (isExpected) log.debug("Topic check failed", { error });
          }
          unhealthyReason = publicTextOf(error);
          checked.resolve();
          await sleep(RETRY_MS, undefined, { signal }).catch(() => undefined);
        }
      }
      const loop = { name: "Inspecting topics", intervalMs: CHECK_INTERVAL_MS, signal, waitsFirst: true };
      await repeat(loop, async () => {
        // The readiness probe reports an unavailable log.
        warnings = await eventLog.inspectTopics(log).catch(() => warnings);
        await tryToNoteRanges();
      });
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
