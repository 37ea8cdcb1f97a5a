import { duration, integer, eventLogName, oneOf, size } from "../schemas.ts";
import { type ConfigOf, defineGroup } from "../setting.ts";

/**
 * A dead letter embeds a whole record as JSON, which can make it six times larger (header names made of control
 * characters). A dead letter that does not fit would block its partition forever.
 */
const DEAD_LETTER_GROWTH = 6;
/** Room for a dead letter's own attributes and its description of the problem. */
const DEAD_LETTER_OVERHEAD = 64 * 1024;

/** The events and dead-letter topics. Times are in milliseconds and sizes in bytes. */
export const TOPICS = defineGroup({
  title: "Topics",
  settings: {
    management: {
      name: "WEIR_TOPIC_MANAGEMENT",
      schema: oneOf("manage", "verify"),
      default: "manage",
      unit: "word",
      description:
        "Only for Kafka. With manage, Weir creates missing topics and corrects their settings where Kafka allows it. With verify, it never creates or changes a topic, and reports differences.",
    },
    replication: {
      name: "WEIR_TOPIC_REPLICATION",
      schema: integer(1, 9),
      unit: "copies",
      description:
        "The replication factor of the Kafka topics that Weir creates. If unset, it is three, or the number of brokers if there are fewer.",
    },
    events: {
      name: "WEIR_TOPIC_EVENTS",
      schema: eventLogName,
      default: "weir.events.v1",
      unit: "topic",
      description: "The events topic in Kafka. It has no effect on a log in PostgreSQL.",
    },
    eventsPartitions: {
      name: "WEIR_TOPIC_EVENTS_PARTITIONS",
      schema: integer(1, 1_000),
      default: "12",
      unit: "partitions",
      description:
        "The events topic's partition count. Weir does not start if the topic has a different count. In PostgreSQL the count is fixed. To increase it in Kafka, add partitions with Kafka's tools, then change this setting everywhere. Keys then move between partitions, so order is not kept across the change.",
    },
    eventsRetentionMs: {
      name: "WEIR_TOPIC_EVENTS_RETENTION",
      schema: duration("1m", "3650d"),
      unit: "duration",
      description:
        "How long the event log keeps an event. If unset, it is 7d in Kafka, and in PostgreSQL 1d, or 7d for a record that was skipped. A topic with a longer retention then keeps its own retention. If set, it also shortens the retention of an existing topic, which deletes older records.",
    },
    eventsMaxBytes: {
      name: "WEIR_TOPIC_EVENTS_MAX_SIZE",
      schema: size("64KiB", "2MiB"),
      default: "2MiB",
      unit: "size",
      description:
        "The events topic's max.message.bytes. An event whose record is larger is rejected, whatever WEIR_MAX_EVENT_SIZE allows.",
    },
    deadLetters: {
      name: "WEIR_TOPIC_DEAD_LETTERS",
      schema: eventLogName,
      default: "weir.events.v1.dlq",
      unit: "topic",
      description: "The dead-letter topic in Kafka. It has no effect on a log in PostgreSQL.",
    },
    deadLettersPartitions: {
      name: "WEIR_TOPIC_DEAD_LETTERS_PARTITIONS",
      advanced: true,
      schema: integer(1, 1_000),
      default: "3",
      unit: "partitions",
      description:
        "The dead-letter topic's partition count. Weir does not start if the topic has a different count.",
    },
    deadLettersRetentionMs: {
      name: "WEIR_TOPIC_DEAD_LETTERS_RETENTION",
      schema: duration("1m", "3650d"),
      unit: "duration",
      description:
        "How long the event log keeps a dead letter. An unresolved dead letter also has a copy in PostgreSQL, which never expires. If unset, it is 30d, and a topic with a longer retention keeps its own retention. If set, it also shortens the retention of an existing topic, which deletes older records.",
    },
    deadLettersMaxBytes: {
      name: "WEIR_TOPIC_DEAD_LETTERS_MAX_SIZE",
      schema: size("512KiB", "16MiB"),
      default: "16MiB",
      unit: "size",
      description:
        "The dead-letter topic's max.message.bytes. It must be at least six times WEIR_TOPIC_EVENTS_MAX_SIZE plus 64KiB, so that any record fits into a dead letter.",
    },
  },
  rules: [
    {
      keys: ["eventsMaxBytes", "deadLettersMaxBytes"],
      check({ eventsMaxBytes, deadLettersMaxBytes }, report) {
        const limit = (deadLettersMaxBytes - DEAD_LETTER_OVERHEAD) / DEAD_LETTER_GROWTH;
        if (eventsMaxBytes <= limit) return;
        report(
          "WEIR_TOPIC_EVENTS_MAX_SIZE",
          `must be at most ${Math.floor(limit / 1024)}KiB, so that any record fits into WEIR_TOPIC_DEAD_LETTERS_MAX_SIZE as a dead letter`,
        );
      },
    },
  ],
});

/** The values of {@link TOPICS}. */
export type TopicsConfig = ConfigOf<typeof TOPICS>;
