import { type Adapter, type AdminSessionOptions } from "./adapter.ts";
import { createAdmin } from "./admin/admin.ts";
import { createConsumer, type KafkaConsumerOptions } from "./consumer.ts";
import { type Consumer, type Producer } from "../log.ts";
import { type KafkaAdmin } from "./admin/kafka-admin.ts";
import { createProducer, type KafkaProducerOptions } from "./producer/producer.ts";

/** The supported client libraries, keyed by their WEIR_KAFKA_CLIENT value. Only the selected one is loaded. */
const ADAPTERS: Readonly<Record<KafkaClientName, () => Promise<Adapter>>> = {
  kafkajs: async () => (await import("./kafkajs/adapter.ts")).adapter,
  platformatic: async () => (await import("./platformatic/adapter.ts")).adapter,
};

/** The name of a client library. */
export type KafkaClientName = "kafkajs" | "platformatic";

/** Creates producers, consumers and admin clients backed by one client library. */
export interface KafkaClient {
  createProducer(options: KafkaProducerOptions): Producer;
  createConsumer(options: KafkaConsumerOptions): Consumer;
  createAdmin(options: AdminSessionOptions): KafkaAdmin;
}

/** Loads a client library. */
export async function loadKafkaClient(name: KafkaClientName): Promise<KafkaClient> {
  const adapter = await ADAPTERS[name]();
  return {
    createProducer: (options) => createProducer(adapter, options),
    createConsumer: (options) => createConsumer(adapter, options),
    createAdmin: (options) => createAdmin(adapter, options),
  };
}
