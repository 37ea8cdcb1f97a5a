import { DELIVERY_TOPICS, type DeliveryTopic } from "#core/deliveries/change-events.ts";
import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";
import { DAY_MS } from "#core/time-units.ts";
import { type Config } from "#runtime/config.ts";
import { OperatorError } from "#runtime/service.ts";
import { eventLogKind } from "#runtime/settings/event-log/kind.ts";
import { type TopicsConfig } from "#runtime/settings/event-log/topics.ts";

/** What is needed to create a topic. */
export interface TopicLayout {
  readonly name: string;
  readonly partitions: number;
  readonly cleanup: "delete" | "compact,delete";
  readonly retentionMs: number;
  /** The largest record batch that the log accepts. A single record also counts as a batch. */
  readonly maxMessageBytes: number;
}

/** The definition of the events topic or the dead-letter topic. */
export interface Topic extends TopicLayout {
  readonly holds: "events" | "dead letters";
  /** Whether the operator set the retention. If not, a longer one is kept. */
  readonly isRetentionExplicit: boolean;
  /** How long the log in PostgreSQL keeps a record that the group has skipped, if that is longer than the retention. */
  readonly skippedRetentionMs?: number;
}

/** Returns the events and dead-letter topics of the log that a configuration means. */
export function topicsOf(
  config: Pick<Config, "kafka" | "topics">,
): readonly [events: Topic, deadLetters: Topic] {
  return eventLogKind(config) === "postgres"
    ? postgresTopicTable({ ...config.topics, ...POSTGRES_TOPICS })
    : topicTable(config.topics);
}

/**
 * Like {@link topicTable}, for the log in PostgreSQL. That log is restored with the store and never deletes a record that is
 * waiting, so by default only a skipped record, which has no other copy, stays as long as in Kafka.
 */
export function postgresTopicTable(settings: TopicsConfig): readonly [events: Topic, deadLetters: Topic] {
  const [events, deadLetters] = topicTable(settings);
  if (events.isRetentionExplicit) return [events, deadLetters];
  return [{ ...events, retentionMs: DAY_MS, skippedRetentionMs: events.retentionMs }, deadLetters];
}

/** Returns the definitions of the events and dead-letter topics, under the names in the settings. */
export function topicTable(settings: TopicsConfig): readonly [events: Topic, deadLetters: Topic] {
  return [
    {
      name: settings.events,
      holds: "events",
      partitions: settings.eventsPartitions,
      cleanup: "delete",
      retentionMs: settings.eventsRetentionMs ?? 7 * DAY_MS,
      isRetentionExplicit: settings.eventsRetentionMs !== undefined,
      maxMessageBytes: settings.eventsMaxBytes,
    },
    {
      name: settings.deadLetters,
      holds: "dead letters",
      partitions: settings.deadLettersPartitions,
      cleanup: "compact,delete",
      retentionMs: settings.deadLettersRetentionMs ?? 30 * DAY_MS,
      isRetentionExplicit: settings.deadLettersRetentionMs !== undefined,
      maxMessageBytes: settings.deadLettersMaxBytes,
    },
  ];
}

/**
 * The delivery topics that are turned on. Without Kafka there are none, because nobody could read them.
 *
 * @throws OperatorError if one is set without Kafka.
 */
export function deliveryTopicLayouts({
  kafka,
  topics,
  deliveryTopics,
  delivery,
}: Pick<Config, "kafka" | "topics" | "deliveryTopics" | "delivery">): ReadonlyMap<
  DeliveryTopic,
  TopicLayout
> {
  if (eventLogKind({ kafka }) === "postgres") {
    if (deliveryTopics.named.length === 0) return new Map();
    throw new OperatorError(
      `The delivery topics need Kafka, but the event log is in PostgreSQL. Unset ${deliveryTopics.named.join(" and ")}.`,
    );
  }
  const policies = {
    results: { cleanup: "delete", retentionMs: 7 * DAY_MS },
    deadLetters: { cleanup: "delete", retentionMs: 30 * DAY_MS },
    // No delivery is retrying for longer than the expiry, so an older snapshot is one whose tombstone was dropped.
    state: { cleanup: "compact,delete", retentionMs: delivery.expiryMs + DAY_MS },
  } as const;
  const { partitions } = deliveryTopics;
  const maxMessageBytes = Math.min(1024 * 1024, topics.eventsMaxBytes);
  return new Map(
    DELIVERY_TOPICS.flatMap((kind) => {
      const name = deliveryTopics[kind];
      return name === null ? [] : [[kind, { ...policies[kind], name, partitions, maxMessageBytes }]];
    }),
  );
}
