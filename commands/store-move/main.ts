import { setTimeout as sleep } from "node:timers/promises";

import { encodeUtf8 } from "#core/encoding/utf8.ts";
import { type StoredEvent } from "#core/event.ts";
import { createDeadLetterWriter } from "#event-log/dead-letters/writer.ts";
import { type ReceivedRecord } from "#event-log/log.ts";
import { LOG_SETTINGS, openEventLog } from "#event-log/open.ts";
import { encodeRecord } from "#event-log/record.ts";
import { describeLogMismatch } from "#event-store/log-choice.ts";
import { type DeadLetterEvents, runStoreCommand } from "#event-store/move-command.ts";
import { loadConfig } from "#runtime/config.ts";
import { adoptLocalWeir } from "#runtime/local-weir.ts";
import { silentLogger } from "#runtime/log.ts";
import { eventLogKind } from "#runtime/settings/event-log/kind.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { toIndexEntry } from "../../workers/persist/index-entry.ts";

// `weir store move`, `weir store cancel` and `weir store clean`. cli/platform/commands.ts has checked the arguments.

const CONNECT_MS = 30_000;

/** Few moves need the event log, so it is opened only here. */
const deadLetter: DeadLetterEvents = async (group, rejected) => {
  const config = loadConfig([...LOG_SETTINGS, "producer"]);
  // OpenSearch needs Kafka, so that is the installation's log.
  const mismatch = describeLogMismatch({ kind: "kafka", isUsed: true }, eventLogKind(config));
  if (mismatch !== undefined) throw new Error(mismatch);
  await using eventLog = await openEventLog(config, silentLogger);
  const [, topic] = eventLog.topics;
  const telemetry = createTelemetry(silentLogger);
  await using producer = eventLog.createProducer({ ...config.producer, topics: [topic], telemetry });
  // If it is not connected by then, writing fails and says why.
  await Promise.race([producer.ready, sleep(CONNECT_MS, undefined, { ref: false })]);
  const write = createDeadLetterWriter({ producer, topic, group });
  const entries = [];
  for (const { stored, detail } of rejected) {
    const [record, reason] = [toRecord(stored), "UNPERSISTABLE" as const];
    entries.push(toIndexEntry({ record, reason, detail }, await write(record, reason, detail)));
  }
  return entries;
};

/** The log may no longer have the original record, or have it with content that was erased since. */
function toRecord(stored: StoredEvent): ReceivedRecord {
  const record = encodeRecord(stored, stored.position.topic, 1);
  const headers = record.headers.map(
    ([name, value]) => [name, typeof value === "string" ? encodeUtf8(value) : value] as const,
  );
  return { ...record, ...stored.position, headers };
}

try {
  adoptLocalWeir();
  await runStoreCommand(process.argv.slice(2), deadLetter);
} catch (error) {
  process.stderr.write(`${error instanceof Error ? error.message : String(error)}\n`);
  process.exitCode = 1;
}
