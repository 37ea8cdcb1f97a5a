import { duration, integer, kafkaName } from "../schemas.ts";
import { type Group } from "../setting.ts";

/** The topics that report on deliveries. A topic that is turned off is null. Times are in milliseconds. */
export interface DeliveryTopicsConfig {
  readonly results: string | null;
  readonly deadLetters: string | null;
  readonly state: string | null;
  readonly partitions: number;
  readonly maxDelayMs: number;
}

const nameOrOff = kafkaName.transform((name) => (name === "off" ? null : name));

/** The settings behind {@link DeliveryTopicsConfig}. */
export const DELIVERY_TOPICS: Group<DeliveryTopicsConfig> = {
  title: "Workers: delivery topics",
  settings: {
    results: {
      name: "WEIR_TOPIC_DELIVERY_RESULTS",
      schema: nameOrOff,
      default: "weir.deliveries.v1.results",
      unit: "topic",
      description: "The topic with one event for each finished attempt, or `off`.",
    },
    deadLetters: {
      name: "WEIR_TOPIC_DELIVERY_DEAD_LETTERS",
      schema: nameOrOff,
      default: "weir.deliveries.v1.dlq",
      unit: "topic",
      description: "The topic with one event for each failed delivery, or `off`.",
    },
    state: {
      name: "WEIR_TOPIC_DELIVERY_STATE",
      schema: nameOrOff,
      default: "weir.deliveries.v1.state",
      unit: "topic",
      description: "The compacted topic of the deliveries that are retrying, or `off`.",
    },
    partitions: {
      name: "WEIR_TOPIC_DELIVERY_PARTITIONS",
      schema: integer(1, 1_000),
      default: "3",
      unit: "partitions",
      description:
        "The partition count with which these topics are created. An existing topic is used as it is.",
    },
    maxDelayMs: {
      name: "WEIR_TOPIC_DELIVERY_MAX_DELAY",
      schema: duration("1s", "3650d"),
      default: "7d",
      unit: "duration",
      description:
        "How long records for these topics, and weir.subscription events, wait in PostgreSQL while Kafka is unavailable. Older ones are dropped. The deliveries themselves are not affected.",
    },
  },
  build: (values) => values,
};
