import { type EventLogKind } from "./settings/event-log/kind.ts";

/** An external service that a part of a process needs. OpenSearch counts only if it is used. */
export type Dependency = "event_log" | "postgresql" | "opensearch";

/** What /readyz calls a dependency. An event log in Kafka is called "kafka" there. */
export function dependencyName(dependency: string, log: EventLogKind): string {
  return dependency === "event_log" && log === "kafka" ? "kafka" : dependency;
}

/** Why a dependency cannot be used. */
export interface Outage {
  readonly cause: "UNAVAILABLE" | "NO_SLOTS" | "DISK_FULL" | "SCHEMA_BEHIND";
  /** For /readyz, which needs no token. It has no address or login of a database. */
  readonly text: string;
  /** For the log, if there is more to say than `text`. */
  readonly privateText?: string;
}
