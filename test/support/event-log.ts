import { expect, inject } from "vitest";

import { type EventLog, type ReceivedRecord } from "#event-log/log.ts";
import { LOG_SETTINGS, openEventLog } from "#event-log/open.ts";
import { loadConfig } from "#runtime/config.ts";
import { silentLogger } from "#runtime/log.ts";
import { type EventLogKind } from "#runtime/settings/event-log/kind.ts";

import { hasKafkaTag } from "./kafka.ts";
import { readTopic } from "./topic.ts";

/** The event log of tests that do not choose one: Kafka if their file has that tag or is repeated on it, and otherwise PostgreSQL. */
export function defaultEventLog(): EventLogKind {
  return inject("isRepeatOnKafka") || hasKafkaTag(expect.getState().testPath!) ? "kafka" : "postgres";
}

/** The run's brokers, as comma-separated `host:port`. Throws in a file without the tag, which would have none if it ran alone. */
export function kafkaBrokers(): string {
  if (defaultEventLog() === "kafka") return inject("kafkaBrokers");
  throw new Error("This test needs Kafka. Begin its file with the comment /** @module-tag kafka */.");
}

/** Where an installation's event log is. Without brokers, it is in the database. */
export interface LogAddress {
  readonly brokers: string;
  readonly databaseUrl?: string;
}

/** Opens an installation's event log, as another of its processes would. */
export function openLogOf({ brokers, databaseUrl = "postgres://unused" }: LogAddress): Promise<EventLog> {
  const env = {
    WEIR_KAFKA_CLIENT: process.env["WEIR_KAFKA_CLIENT"],
    WEIR_KAFKA_BROKERS: brokers,
    WEIR_KAFKA_CONNECT_TIMEOUT: "5s",
    WEIR_DATABASE_URL: databaseUrl,
  };
  return openEventLog(loadConfig(LOG_SETTINGS, env), silentLogger);
}

/** Reads all current records of a topic on either log, sorted by partition and offset. */
export async function readLog(address: LogAddress, topic: string): Promise<readonly ReceivedRecord[]> {
  if (address.brokers !== "") return readTopic(address.brokers, topic);
  await using eventLog = await openLogOf(address);
  const records: ReceivedRecord[] = [];
  for (const [partition, { start, end }] of await eventLog.admin.logRanges(topic)) {
    for (let offset = start; offset < end;) {
      const fetched = (await eventLog.admin.readFrom({ topic, partition }, offset, 1_048_576))!;
      records.push(...fetched.records);
      offset = fetched.next;
    }
  }
  return records;
}
