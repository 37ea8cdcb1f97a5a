import { LOG_SETTINGS, openEventLog } from "#event-log/open.ts";
import { loadConfig } from "#runtime/config.ts";
import { createLogger } from "#runtime/log.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

const STRUCTURED = [["content-type", "application/cloudevents+json"]] as const;

const BAD_RECORDS = [
  { headers: [], value: "order 1042 shipped" },
  { headers: STRUCTURED, value: '{"specversion": "1.0", "id": "1043", "source": "/legacy/erp", "data": {' },
  {
    headers: STRUCTURED,
    value:
      '{"specversion": "1.0", "id": "1044", "source": "/legacy/erp", "type": "erp.order", "time": "yesterday"}',
  },
];

/** Writes a few bad records straight to the log, as a careless producer would. Ingest would have rejected them. */
export async function causeDeadLetters(): Promise<void> {
  const config = loadConfig(LOG_SETTINGS);
  const log = await createLogger({ name: "demo", level: "warn", format: "json" });
  await using eventLog = await openEventLog(config, log);
  const [topic] = eventLog.topics;
  await using telemetry = createTelemetry(log);
  await using producer = eventLog.createProducer({ topics: [topic], telemetry });
  for (const { headers, value } of BAD_RECORDS) {
    const record = { topic: topic.name, partition: 0, key: null, timestamp: Date.now() };
    await producer.publish({ ...record, headers, value: Buffer.from(value) });
  }
}
