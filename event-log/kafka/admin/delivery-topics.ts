import { DELIVERY_TOPICS, type DeliveryTopic } from "#core/deliveries/change-events.ts";
import { type Config } from "#runtime/config.ts";

import { type TopicLayout } from "./topic-config.ts";

const DAY_MS = 86_400_000;

/** The delivery topics that are turned on. */
export function deliveryTopicLayouts({
  topics,
  deliveryTopics,
  delivery,
}: Pick<Config, "topics" | "deliveryTopics" | "delivery">): ReadonlyMap<DeliveryTopic, TopicLayout> {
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
