import { type EventLogKind } from "./settings/kafka/connection.ts";

/** An external service that a part of a process needs. "kafka" stands for either event log, and OpenSearch counts only if it is used. */
export type Dependency = "kafka" | "postgresql" | "opensearch";

/** What /readyz calls a dependency. Without Kafka, the event log has a name of its own. */
export function dependencyName(dependency: string, log: EventLogKind): string {
  return dependency === "kafka" && log === "postgres" ? "event_log" : dependency;
}

/** Why a dependency cannot be used. */
export interface Outage {
  readonly cause: "UNAVAILABLE" | "NO_SLOTS" | "DISK_FULL" | "SCHEMA_BEHIND";
  /** For /readyz, which needs no token. It has no address or login of a database. */
  readonly text: string;
  /** For the log, if there is more to say than `text`. */
  readonly privateText?: string;
}
