import { publicTextOf } from "#core/public-text.ts";
import { type OffsetRange } from "#core/store/log.ts";
import { type Logger } from "#runtime/log.ts";
import { MAX_RETRY_WAIT_MS } from "#runtime/periodic.ts";

import {
  type ConsumerHandler,
  type FetchedRecords,
  type LogRange,
  type ReceivedRecord,
  type TopicPartition,
} from "../log.ts";
import { backoff, pause } from "../waiting.ts";

/** After this many consecutive failures, only one failure in this many is logged. */
const LOG_EVERY = 8;
/** Restoring a broker takes longer than this, and so does refilling the offsets that an out-of-sync replica lacks. */
const QUIET_MS = 1_000;

/** The result of one fetch for one partition. */
export interface Fetched extends Pick<FetchedRecords, "compacted"> {
  /** The requested offset. */
  readonly from: bigint;
  /** The offset to fetch next. */
  readonly next: bigint;
  /** The high watermark at the time of the fetch. */
  readonly end: bigint;
  /** Excludes control records and aborted transactions, so it may be empty. */
  readonly records: readonly ReceivedRecord[];
}

/** The consumer operations that a partition reader uses. */
export interface Source {
  /** Returns the partition's current offset range. */
  logRange(): Promise<LogRange>;
  /** Sets the next offset to fetch. */
  seek(offset: bigint): void;
  /** Stops fetching until `resume`. */
  pause(): void;
  resume(): void;
  /** Commits the offset for the group soon. The consumer handles failures. */
  commit(offset: bigint): void;
}

/** Options for a partition reader. */
export interface ReaderOptions {
  readonly partition: TopicPartition;
  readonly source: Source;
  readonly handler: ConsumerHandler;
  /** Resolves when the partition's previous reader has ended. */
  readonly after: Promise<void>;
  /** The maximum number of records per handler call. */
  readonly batchRecords: number;
  /** How long to wait for a full batch while the log has more records, in milliseconds. */
  readonly batchWaitMs: number;
  /** The buffer limit in bytes. One fetch may exceed it. */
  readonly bufferBytes: number;
  readonly log: Logger;
}

/** Reads a partition for the duration of one assignment. */
export interface PartitionReader {
  readonly partition: TopicPartition;
  /** Why the partition is not being read right now. */
  readonly unhealthyReason: string | undefined;
  /** The offset it is waiting to fetch and since when (`performance.now()`). Undefined while paused. */
  readonly waiting: { readonly offset: bigint; readonly since: number } | undefined;
  /** The topic id when the partition was last opened. Undefined before that, or if the brokers have no topic ids. */
  readonly topicId: string | undefined;
  /** Buffers a fetch result. Returns false if it does not start at the expected offset or the reader is not reading. */
  offer(fetched: Fetched): boolean;
  /** Implements `Consumer.reopen`. */
  reopen(): void;
  /** Stops reading. The batch being handled may finish and is committed. */
  stop(): void;
  /** Like `stop`, for a revoked partition: also aborts the handler and commits nothing more. */
  lose(): void;
  /** Aborts the handler's signal. */
  abort(): void;
  /** Resolves when the last handler call has finished. */
  readonly ended: Promise<void>;
}

/** Reads one assigned partition and calls the handler with one batch at a time. */
export function createPartitionReader(options: ReaderOptions): PartitionReader {
  const { partition, source, handler, batchRecords, batchWaitMs, bufferBytes, log } = options;
  const stopping = new AbortController();
  const abortHandler = new AbortController();
  let isLost = false;
  let wasAssigned = false;
  let mustReopen = false;
  let unhealthyReason: string | undefined = "the partition is being claimed";
  /** The next offset to fetch, or undefined while the partition is closed. */
  let position: bigint | undefined;
  /** Everything before this offset has been handled. */
  let done = 0n;
  let end = 0n;
  let topicId: string | undefined;
  let buffer: ReceivedRecord[] = [];
  let buffered = 0;
  /** The compacted ranges that the handler has not been told about. */
  let compacted: OffsetRange[] = [];
  /** The offsets at which fetching continued after a quiet time, and that the handler has not reached. */
  let resumedAt: bigint[] = [];
  /** When the partition was opened or a fetch last returned something, by `performance.now()`. */
  let fetchedAt = 0;
  let isPaused = true;
  /** When fetching last advanced or resumed, by `performance.now()`. */
  let lastProgressAt = 0;
  let arrived = Promise.withResolvers<void>();

  function close(): void {
    position = undefined;
    buffer = [];
    buffered = 0;
    compacted = [];
    resumedAt = [];
    isPaused = true;
    source.pause();
  }

  async function open(): Promise<void> {
    const range = await source.logRange();
    mustReopen = false;
    wasAssigned = true;
    const offset = await handler.assigned(partition, range);
    if (offset < range.start || offset > range.end) {
      throw new Error(`start offset ${offset} is outside the log's range of ${range.start} to ${range.end}`);
    }
    end = range.end;
    topicId = range.topicId;
    unhealthyReason = undefined;
    if (stopping.signal.aborted) return;
    // The previous owner may have left before it committed its last offset, and no further record may ever arrive.
    if (offset > (range.committed ?? range.start)) source.commit(offset);
    position = offset;
    done = offset;
    fetchedAt = performance.now();
    source.seek(offset);
    resume();
  }

  function resume(): void {
    isPaused = false;
    lastProgressAt = performance.now();
    source.resume();
  }

  function notify(): void {
    arrived.resolve();
    arrived = Promise.withResolvers();
  }

  /**
   * Returns the next batch. It is empty if the position advanced without records, and undefined if the reader is
   * stopping or must reopen.
   */
  async function take(): Promise<readonly ReceivedRecord[] | undefined> {
    const isReading = (): boolean => !stopping.signal.aborted && !mustReopen;
    while (buffer.length === 0 && position === done && isReading()) await arrived.promise;
    if (buffer.length === 0 && isReading()) return [];
    const canGrow = (): boolean =>
      buffer.length < batchRecords && !isPaused && position! < end && isReading();
    if (canGrow()) {
      let isLate = false;
      using _timer = setTimeout(() => {
        isLate = true;
        notify();
      }, batchWaitMs);
      while (canGrow() && !isLate) await arrived.promise;
    }
    if (!isReading()) return undefined;
    // A batch ends where fetching resumed, so that the handler can check the log before it gets the later records.
    const boundary = resumedAt.find((offset) => offset > buffer[0]!.offset);
    const before = boundary === undefined ? -1 : buffer.findIndex(({ offset }) => offset >= boundary);
    const records = buffer.splice(0, before === -1 ? batchRecords : Math.min(before, batchRecords));
    for (const record of records) buffered -= size(record);
    if (isPaused && buffered < bufferBytes / 2 && buffer.length < batchRecords) resume();
    return records;
  }

  async function run(): Promise<void> {
    await options.after;
    let failures = 0;
    while (!stopping.signal.aborted) {
      try {
        await open();
        for (let records = await take(); records !== undefined; records = await take()) {
          const last = records.at(-1);
          const next = last === undefined ? position! : last.offset + 1n;
          if (takeWhile(resumedAt, (offset) => offset < next).length > 0) await handler.resumed?.(partition);
          const gaps = takeWhile(compacted, ({ to }) => to <= next);
          if (last === undefined) await handler.skipped(partition, next, gaps);
          else await handler.records(partition, records, abortHandler.signal, gaps);
          failures = 0;
          done = next;
          if (!isLost) source.commit(next);
        }
        if (mustReopen) close();
      } catch (error) {
        close();
        failures += 1;
        unhealthyReason = publicTextOf(error);
        if (abortHandler.signal.aborted) break;
        const wait = backoff(failures, 1_250, MAX_RETRY_WAIT_MS);
        // In a long outage, every partition would otherwise log a line every few seconds.
        if (failures < LOG_EVERY || failures % LOG_EVERY === 0)
          log.warn("A partition cannot be consumed; retrying", { ...partition, failures, wait, error });
        await pause(wait, stopping.signal);
      }
    }
    close();
    if (wasAssigned) handler.revoked(partition);
  }

  function stop(): void {
    stopping.abort();
    notify();
  }

  const ended = run();
  return {
    partition,
    ended,
    stop,
    get unhealthyReason() {
      return unhealthyReason;
    },
    get topicId() {
      return topicId;
    },
    get waiting() {
      return position === undefined || isPaused ? undefined : { offset: position, since: lastProgressAt };
    },
    offer({ from, next, end: logEnd, records, compacted: gaps = [] }) {
      if (position === undefined || stopping.signal.aborted) {
        source.pause();
        return false;
      }
      if (from !== position) {
        source.seek(position);
        return false;
      }
      position = next;
      lastProgressAt = performance.now();
      if (lastProgressAt - fetchedAt > QUIET_MS) resumedAt.push(from);
      fetchedAt = lastProgressAt;
      end = logEnd;
      for (const gap of gaps) compacted.push(gap);
      // No spread: a fetch can return more records than a function call accepts arguments.
      for (const record of records) {
        buffer.push(record);
        buffered += size(record);
      }
      if (buffered >= bufferBytes || buffer.length >= batchRecords) {
        isPaused = true;
        source.pause();
      }
      notify();
      return true;
    },
    reopen() {
      mustReopen = true;
      notify();
    },
    lose() {
      isLost = true;
      stop();
      abortHandler.abort();
    },
    abort: () => abortHandler.abort(),
  };
}

/** Removes and returns the first items of a list, up to one that does not match. */
function takeWhile<T>(items: T[], matches: (item: T) => boolean): T[] {
  const end = items.findIndex((item) => !matches(item));
  return items.splice(0, end === -1 ? items.length : end);
}

const RECORD_OVERHEAD = 100;

function size(record: ReceivedRecord): number {
  if (record.encodedSize !== undefined) return RECORD_OVERHEAD + record.encodedSize;
  const { key, value, headers } = record;
  let bytes = RECORD_OVERHEAD + (key?.length ?? 0) + (value?.length ?? 0);
  for (const [name, content] of headers) bytes += name.length + (content?.length ?? 0);
  return bytes;
}
