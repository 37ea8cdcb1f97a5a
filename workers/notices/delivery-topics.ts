import { encodeStructuredJson, STRUCTURED_JSON } from "#core/cloudevents/structured-json.ts";
import { messagesOf } from "#core/deliveries/change-events.ts";
import { type DeliveryChange } from "#core/deliveries/change.ts";
import { encodeUtf8 } from "#core/encoding/utf8.ts";
import { partitionForKey } from "#core/partition-key.ts";
import { type OutgoingRecord, type Producer } from "#event-log/log.ts";
import { deliveryTopicLayouts } from "#event-log/topics.ts";
import { type Notice } from "#postgres/deliveries/publishing.ts";
import { OperatorError } from "#runtime/service.ts";

import { type WorkerContext } from "../context.ts";
import { type Destination } from "./publisher.ts";

/**
 * The results, dead-letter and state topics. They are created when the first change is published.
 *
 * @throws OperatorError if a topic has the name of another of Weir's topics.
 */
export function createDeliveryTopics(context: WorkerContext): Destination {
  const { config, eventLog, resources, telemetry } = context;
  const topics = deliveryTopicLayouts(config);
  const layouts = [...topics.values()];
  const names = [...eventLog.topics, ...layouts].map(({ name }) => name);
  const repeated = layouts.find(({ name }) => names.indexOf(name) !== names.lastIndexOf(name));
  if (repeated !== undefined)
    throw new OperatorError(
      `The topic ${repeated.name} is configured twice. Give each WEIR_TOPIC_DELIVERY_* setting its own topic, or set it to off.`,
    );

  let producer: Producer | undefined;
  let partitions: ReadonlyMap<string, number> | undefined;

  function* recordsOf({ id, timeMs, body }: Notice): Generator<OutgoingRecord> {
    for (const [index, change] of (body as readonly DeliveryChange[]).entries()) {
      for (const { topic: kind, key, event } of messagesOf(change, `${id}-${index}`, timeMs)) {
        const topic = topics.get(kind)?.name;
        if (topic === undefined) continue;
        const keyBytes = encodeUtf8(key);
        yield {
          topic,
          partition: partitionForKey(keyBytes, partitions!.get(topic)!),
          key: keyBytes,
          value: event && encodeStructuredJson(event),
          headers: event === null ? [] : [["content-type", STRUCTURED_JSON]],
          timestamp: Date.now(),
        };
      }
    }
  }

  return {
    async connect(hasFailed) {
      if (layouts.length === 0) return undefined;
      // After a failure, in case a topic was deleted.
      if (hasFailed || partitions === undefined) partitions = await eventLog.createMissingTopics(layouts);
      // Its own producer, so that these records cannot fill the queue that dead letters need. The queue gauges
      // describe that one.
      producer ??= resources.use(
        eventLog.createProducer({
          compression: config.producer.compression,
          topics: layouts,
          telemetry: { ...telemetry, observe: () => new DisposableStack() },
        }),
      );
      return producer;
    },
    recordsOf,
    onPublished({ body }) {
      const finished = (body as readonly DeliveryChange[]).flatMap(({ state }) =>
        state === "PENDING" || state === "RETRYING" ? [] : state,
      );
      for (const [state, { length }] of Map.groupBy(finished, (each) => each))
        telemetry.count("weir.deliveries.finished", { state }, length);
    },
  };
}
