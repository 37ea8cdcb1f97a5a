import { type KafkaClient, loadKafkaClient } from "#event-log/kafka/client.ts";
import { KAFKA } from "#runtime/settings/event-log/kafka.ts";

const { name, schema, default: fallback } = KAFKA.settings.client;

/** The default Kafka client, or the one that WEIR_KAFKA_CLIENT selects. */
export const kafkaClient: KafkaClient = await loadKafkaClient(schema.parse(process.env[name] ?? fallback));
