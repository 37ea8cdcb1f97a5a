import { type KafkaConfig } from "./kafka.ts";

/** Where an installation keeps its event log. */
export type EventLogKind = "kafka" | "postgres";

/** Returns the event log that a configuration means: Kafka if brokers are set, and otherwise PostgreSQL. */
export function eventLogKind(config: { readonly kafka: Pick<KafkaConfig, "brokers"> }): EventLogKind {
  return config.kafka.brokers.length > 0 ? "kafka" : "postgres";
}
