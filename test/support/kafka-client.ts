import { type KafkaClient, loadKafkaClient } from "#event-log/kafka/client.ts";
import { KAFKA } from "#runtime/settings/kafka/connection.ts";

const { name, schema, default: fallback } = KAFKA.settings.client;

/** The default Kafka client, or the one that WEIR_KAFKA_CLIENT selects. */
export const kafkaClient: KafkaClient = await loadKafkaClient(schema.parse(process.env[name] ?? fallback));
