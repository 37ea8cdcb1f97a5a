import { type EventLogKind } from "./settings/kafka/connection.ts";

/** An external service that a part of a process needs. "kafka" stands for either event log, and OpenSearch counts only if it is used. */
export type Dependency = "kafka" | "postgresql" | "opensearch";

/** What /readyz calls a dependency. Without Kafka, the event log has a name of its own. */
export function dependencyName(dependency: string, log: EventLogKind): string {
  return dependency === "kafka" && log === "postgres" ? "event_log" : dependency;
}

/** The parts of Weir's, Node.js's and PostgreSQL's English messages that say where a database is, or who logs in to it. */
const CONNECTION_DETAILS: readonly RegExp[] = [
  /(?<=PostgreSQL at )\S+?(?=:? )/g,
  /(?<=\b(?:connect|getaddrinfo) E[A-Z_]+ )\S+?(?: - Local \(\S*\))?(?=[:;,.]?(?: |$))/g,
  /(?<=certificate's altnames: )[^;]*/g,
  /(?<=\b(?:user|role|database|host) ")[^"]*/g,
];

/**
 * Returns a body for /readyz, which needs no token, with "…" for the addresses and login names in the database errors that it
 * quotes. The log has the whole errors.
 */
export function hideConnectionDetails(report: object): unknown {
  return JSON.parse(JSON.stringify(report), (_, value: unknown) =>
    typeof value === "string"
      ? CONNECTION_DETAILS.reduce((text, detail) => text.replaceAll(detail, "…"), value)
      : value,
  );
}
