import { type LogPosition, type StoredEvent } from "#core/event.ts";
import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";
import { type Result } from "#core/reason.ts";
import { REPLAY_OF } from "#core/dead-letters/replay.ts";
import { EventLogError } from "#event-log/errors.ts";
import { type Admin, type LogRange } from "#event-log/log.ts";
import { decodeRecord } from "#event-log/record.ts";

import { abortable } from "../http/deadlines.ts";
import { type Semaphore } from "#runtime/semaphore.ts";

/** Dependencies of a lookup in the log. */
export interface LogOptions {
  readonly admin: Pick<Admin, "logRanges" | "readAt">;
  /** The only topic that may be read, and its configured partition count. */
  readonly topic: string;
  readonly partitions: number;
  /** Limits concurrent lookups. */
  readonly semaphore: Semaphore;
}

/** One request's lookups in the log. They share a 5 s timeout. */
export interface LogLookup {
  /** Reads the record at a position. */
  recordAt(position: LogPosition): Promise<RecordLookup>;
  /** The offset range of each partition, or undefined if the log could not be queried. */
  ranges(): Promise<Ranges | undefined>;
}

/** Offset ranges by partition. */
export type Ranges = ReadonlyMap<number, Pick<LogRange, "start" | "end" | "topicId">>;

/** The result of reading one position from the log. */
export interface RecordLookup {
  /** Undefined if there is no record or the lookup failed. */
  readonly record: LogRecord | undefined;
  /** Why the lookup failed, phrased to end a sentence. */
  readonly failure?: string;
  /** A retry may succeed. */
  readonly isTransient?: boolean;
}

/** A decoded record. */
export interface LogRecord {
  readonly event: Result<StoredEvent>;
  /** The record was republished from a dead letter. */
  readonly isReplay: boolean;
}

const TIMEOUT_MS = 5_000;

/** Creates the lookup for one request. Its methods reject with the signal's reason if it is aborted. */
export function createLogLookup(
  { admin, topic, partitions, semaphore }: LogOptions,
  signal: AbortSignal,
): LogLookup {
  let timeout: AbortSignal | undefined;
  const query = async <T>(request: () => Promise<T>): Promise<{ readonly value: T } | string> => {
    timeout ??= AbortSignal.timeout(TIMEOUT_MS);
    const either = AbortSignal.any([signal, timeout]);
    try {
      using permit = await semaphore.acquire(either);
      if (permit === undefined) return "too many concurrent lookups in the event log";
      return { value: await abortable(request(), either) };
    } catch (error) {
      signal.throwIfAborted();
      if (timeout.aborted) return "the event log did not respond in time";
      if (error instanceof EventLogError) return "the event log is unavailable";
      throw error;
    }
  };
  const ranges: LogLookup["ranges"] = async () => {
    const result = await query(() => admin.logRanges(topic));
    return typeof result === "string" ? undefined : result.value;
  };
  return {
    ranges,
    async recordAt(position) {
      if (position.topic === POSTGRES_TOPICS.events && topic !== position.topic)
        return { record: undefined, failure: "that log was deleted by the move to Kafka" };
      // The topic may have gained partitions since this server started.
      const count = position.partition < partitions ? partitions : ((await ranges())?.size ?? partitions);
      if (position.topic !== topic || position.partition >= count)
        return {
          record: undefined,
          failure: `this server only reads ${topic}, partitions 0 to ${count - 1}`,
        };
      const result = await query(() => admin.readAt(position, position.offset));
      if (typeof result === "string") return { record: undefined, failure: result, isTransient: true };
      const record = result.value;
      if (record === undefined) return { record };
      const isReplay = record.headers.some(([name]) => name === REPLAY_OF);
      return { record: { event: decodeRecord(record), isReplay } };
    },
  };
}
