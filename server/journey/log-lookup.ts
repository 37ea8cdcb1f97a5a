import { type LogPosition, type StoredEvent } from "#core/event.ts";
import { type Result } from "#core/reason.ts";
import { REPLAY_OF } from "#core/dead-letters/replay.ts";
import { type Admin, KafkaError, type LogRange } from "#kafka/ports.ts";
import { decodeRecord } from "#kafka/record.ts";
import { abortable } from "../http/deadlines.ts";
import { type Semaphore } from "../semaphore.ts";

/** Dependencies of a Kafka lookup. */
export interface LogOptions {
  readonly admin: Pick<Admin, "logRanges" | "readAt">;
  /** The only topic that may be read, and its partition count. */
  readonly topic: string;
  readonly partitions: number;
  /** Limits concurrent lookups. */
  readonly turns: Semaphore;
}

/** The Kafka lookups of one request. They share a 5 s timeout. */
export interface LogLook {
  /** Reads the record at a position. */
  recordAt(position: LogPosition): Promise<LogAnswer>;
  /** The offset range of each partition, or undefined if Kafka could not be queried. */
  ranges(): Promise<Ranges | undefined>;
}

/** Offset ranges by partition. */
export type Ranges = ReadonlyMap<number, Pick<LogRange, "start" | "end" | "topicId">>;

/** The result of reading one position from Kafka. */
export interface LogAnswer {
  /** Undefined if there is no record or the lookup failed. */
  readonly record: LogRecord | undefined;
  /** Why the lookup failed, phrased to end a sentence. */
  readonly why?: string;
  /** A retry may succeed. */
  readonly isPassing?: boolean;
}

/** A decoded Kafka record. */
export interface LogRecord {
  readonly event: Result<StoredEvent>;
  /** The record was republished from a dead letter. */
  readonly isReplay: boolean;
}

const MOST_MS = 5_000;

/** Creates the lookup for one request. Its methods reject with the signal's reason if it is aborted. */
export function lookAtLog({ admin, topic, partitions, turns }: LogOptions, signal: AbortSignal): LogLook {
  let limit: AbortSignal | undefined;
  const ask = async <T>(question: () => Promise<T>): Promise<{ readonly value: T } | string> => {
    limit ??= AbortSignal.timeout(MOST_MS);
    const either = AbortSignal.any([signal, limit]);
    try {
      using turn = await turns.acquire(either);
      if (turn === undefined) return "too many concurrent Kafka lookups";
      return { value: await abortable(question(), either) };
    } catch (error) {
      signal.throwIfAborted();
      if (limit.aborted) return "Kafka did not respond in time";
      if (error instanceof KafkaError) return "Kafka is unavailable";
      throw error;
    }
  };
  return {
    async recordAt(position) {
      if (position.topic !== topic || position.partition >= partitions)
        return {
          record: undefined,
          why: `this server only reads ${topic}, partitions 0 to ${partitions - 1}`,
        };
      const answer = await ask(() => admin.readAt(position, position.offset));
      if (typeof answer === "string") return { record: undefined, why: answer, isPassing: true };
      const record = answer.value;
      if (record === undefined) return { record };
      const isReplay = record.headers.some(([name]) => name === REPLAY_OF);
      return { record: { event: decodeRecord(record), isReplay } };
    },
    async ranges() {
      const answer = await ask(() => admin.logRanges(topic));
      return typeof answer === "string" ? undefined : answer.value;
    },
  };
}
