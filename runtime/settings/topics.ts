import { duration, integer, kafkaName } from "./schemas.ts";
import { type Group } from "./setting.ts";

/** The topics that Weir creates. Times are in milliseconds. */
export interface TopicsConfig {
  readonly replication: number | undefined;
  readonly events: string;
  readonly eventsPartitions: number;
  readonly eventsRetentionMs: number;
  readonly deadLetters: string;
  readonly deadLettersPartitions: number;
  readonly deadLettersRetentionMs: number;
}

/** The settings behind {@link TopicsConfig}. */
export const TOPICS: Group<TopicsConfig> = {
  title: "Topics",
  settings: {
    replication: {
      name: "WEIR_TOPIC_REPLICATION",
      schema: integer(1, 9),
      unit: "copies",
      description:
        "The replication factor of the topics that Weir creates. If unset, it is three, or the number of brokers if there are fewer.",
    },
    events: {
      name: "WEIR_TOPIC_EVENTS",
      schema: kafkaName,
      default: "weir.events.v1",
      unit: "topic",
      description: "The events topic.",
    },
    eventsPartitions: {
      name: "WEIR_TOPIC_EVENTS_PARTITIONS",
      schema: integer(1, 1_000),
      default: "12",
      unit: "partitions",
      description:
        "The events topic's partition count. Weir does not start if the topic has a different count. To increase it, add partitions with Kafka's tools, then change this setting everywhere. Keys then move between partitions, so order is not kept across the change.",
    },
    eventsRetentionMs: {
      name: "WEIR_TOPIC_EVENTS_RETENTION",
      schema: duration("1m", "3650d"),
      default: "7d",
      unit: "duration",
      description: "How long Kafka keeps an event. PostgreSQL keeps it longer.",
    },
    deadLetters: {
      name: "WEIR_TOPIC_DEAD_LETTERS",
      schema: kafkaName,
      default: "weir.events.v1.dlq",
      unit: "topic",
      description: "The dead-letter topic.",
    },
    deadLettersPartitions: {
      name: "WEIR_TOPIC_DEAD_LETTERS_PARTITIONS",
      schema: integer(1, 1_000),
      default: "3",
      unit: "partitions",
      description:
        "The dead-letter topic's partition count. Weir does not start if the topic has a different count.",
    },
    deadLettersRetentionMs: {
      name: "WEIR_TOPIC_DEAD_LETTERS_RETENTION",
      schema: duration("1m", "3650d"),
      default: "30d",
      unit: "duration",
      description: "How long a dead letter is kept.",
    },
  },
  build: (values) => values,
};
