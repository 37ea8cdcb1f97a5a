import { duration, integer, eventLogName } from "../schemas.ts";
import { defineGroup } from "../setting.ts";

type Kind = "results" | "deadLetters" | "state";

const DEFAULTS = {
  results: "weir.deliveries.v1.results",
  deadLetters: "weir.deliveries.v1.dlq",
  state: "weir.deliveries.v1.state",
} as const;

const ifUnset = (kind: Kind): string =>
  `If unset, it is ${DEFAULTS[kind]} with Kafka. Without Kafka it must be unset or off.`;

const nameOrOff = eventLogName.transform((name) => (name === "off" ? null : name));

/** The topics that report on deliveries. A topic that is turned off is null. Times are in milliseconds. */
export const DELIVERY_TOPICS = defineGroup({
  title: "Workers: delivery topics",
  settings: {
    results: {
      name: "WEIR_TOPIC_DELIVERY_RESULTS",
      schema: nameOrOff,
      unit: "topic",
      description: `The topic with one event for each finished attempt, or \`off\`. ${ifUnset("results")}`,
    },
    deadLetters: {
      name: "WEIR_TOPIC_DELIVERY_DEAD_LETTERS",
      schema: nameOrOff,
      unit: "topic",
      description: `The topic with one event for each failed delivery, or \`off\`. ${ifUnset("deadLetters")}`,
    },
    state: {
      name: "WEIR_TOPIC_DELIVERY_STATE",
      schema: nameOrOff,
      unit: "topic",
      description: `The compacted topic of the deliveries that are retrying, or \`off\`. ${ifUnset("state")}`,
    },
    partitions: {
      name: "WEIR_TOPIC_DELIVERY_PARTITIONS",
      advanced: true,
      schema: integer(1, 1_000),
      default: "3",
      unit: "partitions",
      description:
        "The partition count with which these topics are created. An existing topic is used as it is.",
    },
    maxDelayMs: {
      name: "WEIR_TOPIC_DELIVERY_MAX_DELAY",
      advanced: true,
      schema: duration("1s", "3650d"),
      default: "7d",
      unit: "duration",
      description:
        "How long records for these topics, and weir.subscription events, wait in PostgreSQL while the event log is unavailable. Older records and events are dropped, except weir.subscription.event_failed. The deliveries themselves are not affected.",
    },
  },
  build(values) {
    const { results = DEFAULTS.results, deadLetters = DEFAULTS.deadLetters, state = DEFAULTS.state } = values;
    // The variables in which the operator has named a topic.
    const named: readonly string[] = (["results", "deadLetters", "state"] as const)
      .filter((kind) => typeof values[kind] === "string")
      .map((kind) => DELIVERY_TOPICS.settings[kind].name);
    return { ...values, results, deadLetters, state, named };
  },
});
