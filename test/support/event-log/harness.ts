import { randomUUID } from "node:crypto";

import { type EventLog, type OutgoingRecord } from "#event-log/log.ts";
import { type TopicsConfig } from "#runtime/settings/event-log/topics.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

/** What the suite needs from an implementation of the event log, apart from its interface. */
export interface LogHarness {
  readonly eventLog: EventLog;
  readonly telemetry: Telemetry;
  /** Whether tests may use the log at the same time. Most of them only wait. */
  readonly isConcurrent: boolean;
  /** Whether a topic has a size limit of its own. A log that only Weir writes to needs none. */
  readonly hasTopicLimits: boolean;
  /** Opens the same log with other topic settings. */
  open(topics: TopicsConfig): Promise<EventLog>;
  /** Opens a log at `CLOSED_ADDRESS`, where nothing listens. */
  openUnreachable(): Promise<EventLog>;
  /** Creates a topic and returns its name. */
  topic(
    partitions: number,
    options?: { readonly name?: string; readonly maxMessageBytes?: number },
  ): Promise<string>;
  /** Deletes a topic and creates it again under the same name. */
  recreateTopic(topic: string, partitions: number): Promise<void>;
  /** Returns a disposable that deletes topics created by the code under test. */
  owning(...topics: readonly string[]): AsyncDisposable;
  /** Deletes a partition's records below an offset, as retention does. */
  deleteRecords(topic: string, partition: number, before: bigint): Promise<void>;
  /** How the log says that a topic does not exist. */
  readonly missingTopic: RegExp;
  /** How the log writes the host of a group member on this machine. */
  readonly memberHost: string;
}

/** Returns a name for a topic or a group that no other test uses. */
export function uniqueName(what: string): string {
  return `test.${what}.${randomUUID().slice(0, 8)}`;
}

/** Builds a record with a text value. */
export function textRecord(topic: string, partition: number, value: string): OutgoingRecord {
  return { topic, partition, key: null, value: Buffer.from(value), headers: [], timestamp: Date.now() };
}

/** Publishes records of one topic concurrently and in order, and throws unless all are acknowledged. */
export async function publishAll(
  { eventLog, telemetry }: Pick<LogHarness, "eventLog" | "telemetry">,
  records: readonly OutgoingRecord[],
  maxMessageBytes: number = 1_048_576,
): Promise<void> {
  const topics = [{ name: records[0]!.topic, maxMessageBytes }];
  await using producer = eventLog.createProducer({ topics, telemetry });
  for (const result of await Promise.all(records.map((record) => producer.publish(record))))
    if (result.outcome !== "acknowledged") throw new Error(`${result.outcome}: ${result.detail}`);
}
