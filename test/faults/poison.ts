import { randomBytes } from "node:crypto";
import pg from "pg";
import { type OutgoingRecord, type RecordHeader } from "#event-log/log.ts";
import { topicsOf } from "#event-log/topics.ts";
import { loadConfig } from "#runtime/config.ts";
import { createTelemetry } from "#runtime/telemetry.ts";
import { type LogAddress, openLogOf, readLog } from "../support/event-log.ts";
import { silentLogger } from "../support/logger.ts";
import { pause } from "../support/kills.ts";

/** The outcome of the poison records. Each list has at most 20 entries. */
export interface PoisonVerdict {
  /** The poison records that the log acknowledged. */
  readonly acknowledged: number;
  /** Rows in the dead-letter index. There are more than acknowledged records if a retry wrote a record twice. */
  readonly rows: number;
  /** Distinct keys in the dead-letter topic. */
  readonly letters: number;
  /** The positions of acknowledged records that have no row. */
  readonly lost: readonly string[];
  /** Rows whose dead letter is missing from the dead-letter topic. */
  readonly unlettered: readonly string[];
  /** Dead letters or rows that do not come from a poison record. */
  readonly invented: readonly string[];
}

/** Writes poison records directly to the log, bypassing ingest, as another producer could. */
export interface Poison {
  /** Writes the records in order, each once `isDue` allows it, and retries until it is acknowledged. */
  send(isDue: (index: number) => boolean, signal: AbortSignal): Promise<void>;
  /** Call this after the whole topic has been consumed. */
  compare(databaseUrl: string): Promise<PoisonVerdict>;
}

const GROUP = "weir.persist.v1";
const MAX_LISTED = 20;

/** Prepares this many poison records for the events topic, which has this many partitions. */
export function createPoison(records: number, partitions: number, address: LogAddress): Poison {
  const [{ name: topic }, { name: letterTopic }] = topicsOf(
    loadConfig(["kafka", "topics"], { WEIR_KAFKA_BROKERS: address.brokers }),
  );
  /** The position of each record, formatted as its dead letter's id. */
  const positions = new Map<number, string>();
  return {
    async send(isDue, signal) {
      await using eventLog = await openLogOf(address);
      await using producer = eventLog.createProducer({
        topics: [{ name: topic, maxMessageBytes: 2_097_152 }],
        telemetry: createTelemetry(silentLogger),
      });
      for (let index = 0; index < records; index++) {
        const record = poisonRecord(topic, index % partitions, index);
        for (;;) {
          if (isDue(index)) {
            const result = await producer.publish(record);
            if (result.outcome === "acknowledged") {
              const { partition, offset } = result.position;
              positions.set(index, `${GROUP}/${topic}/${partition}/${offset}`);
              break;
            }
          }
          await pause(signal);
        }
      }
    },
    async compare(databaseUrl) {
      const rows = await deadLetterRows(databaseUrl);
      const letters = new Set((await readLog(address, letterTopic)).map(({ key }) => String(key)));
      const invented = [...rows].filter(([, preview]) => !preview.startsWith(MARK)).map(([name]) => name);
      invented.push(...[...letters].filter((name) => !rows.has(name)));
      return {
        acknowledged: positions.size,
        rows: rows.size,
        letters: letters.size,
        lost: [...positions.values()].filter((name) => !rows.has(name)).slice(0, MAX_LISTED),
        unlettered: [...rows.keys()].filter((name) => !letters.has(name)).slice(0, MAX_LISTED),
        invented: invented.slice(0, MAX_LISTED),
      };
    },
  };
}

const MARK = "poison ";

/** Half of the records are not events. The others are events that PostgreSQL cannot index. */
function poisonRecord(topic: string, partition: number, index: number): OutgoingRecord {
  const text = (value: string): Uint8Array => new TextEncoder().encode(value);
  const wide: RecordHeader[] = [
    ["ce_specversion", text("1.0")],
    ["ce_id", text(`${MARK}${index}`)],
    // Random text does not compress enough to fit into a B-tree entry.
    ["ce_source", text(`/${randomBytes(6_000).toString("hex")}`)],
    ["ce_type", text("weir.test.poison")],
    ["ce_time", text(new Date().toISOString())],
  ];
  return {
    topic,
    partition,
    key: null,
    value: text(`${MARK}${index}`),
    headers: index % 2 === 0 ? [] : wide,
    timestamp: Date.now(),
  };
}

/** The preview of each dead letter, by id. */
async function deadLetterRows(databaseUrl: string): Promise<ReadonlyMap<string, string>> {
  const client = new pg.Client({ connectionString: databaseUrl });
  await client.connect();
  try {
    const { rows } = await client.query<{ name: string; preview: Buffer | null }>(
      `select group_id || '/' || topic || '/' || partition || '/' || "offset" as name, preview from consumer.dead_letter`,
    );
    return new Map(rows.map(({ name, preview }) => [name, String(preview ?? "")]));
  } finally {
    await client.end();
  }
}
