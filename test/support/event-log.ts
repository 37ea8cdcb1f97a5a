import { type EventLogKind } from "#runtime/settings/kafka/connection.ts";

/** The event log of suites that do not choose one: WEIR_TEST_EVENT_LOG, or else Kafka. */
export function defaultEventLog(): EventLogKind {
  const kind = process.env["WEIR_TEST_EVENT_LOG"] || "kafka";
  if (kind === "kafka" || kind === "postgres") return kind;
  throw new Error(`WEIR_TEST_EVENT_LOG must be kafka or postgres, not ${kind}.`);
}
