import { type Logger } from "#runtime/log.ts";

import { type Producer, type ProducerOptions } from "../../log.ts";
import { createQueuedProducer } from "../../producer/producer.ts";
import { type ProducerBackend } from "../../producer/sender.ts";
import { type Adapter } from "../adapter.ts";
import { type ConnectionOptions } from "../connection.ts";
import { createKafkaSender } from "./sender.ts";

/** Options for a producer, and its brokers. */
export interface KafkaProducerOptions extends ProducerOptions {
  readonly connection: ConnectionOptions;
  readonly log: Logger;
}

/** Creates a producer with one produce session for each topic. */
export function createProducer(
  adapter: Pick<Adapter, "openProduceSession">,
  options: KafkaProducerOptions,
): Producer {
  const { connection, compression = "none" } = options;
  const log = options.log.scope("kafka.producer");
  const backend: ProducerBackend = {
    name: "Kafka",
    createSender: (topic, publishTimeoutMs) =>
      createKafkaSender(adapter, { topic, connection, compression, log }, publishTimeoutMs),
  };
  return createQueuedProducer(backend, options, log);
}
