import { setTimeout as sleep } from "node:timers/promises";

import { batchDelayMs } from "#runtime/batching.ts";
import { EVENT_BACK_OFF_MS, repeat } from "#runtime/periodic.ts";
import { createWakeup } from "#runtime/wakeup.ts";

import { type Member, type MembershipOptions } from "../consumer/member.ts";
import { EventLogError } from "../errors.ts";
import { decodeBatch } from "./batch-format.ts";
import { type Connections, request } from "./connections.ts";
import { type Appended, type LocalReader } from "./announcer.ts";
import { fetchRecords } from "./read.ts";

/** Fetches a member's partitions whenever they may have new records. An append in this process can save the fetch: see `offer`. */
export interface Fetcher extends Pick<Member, "seek" | "pause" | "resume">, LocalReader {
  /** Forgets all partitions. */
  reset(): void;
  /** Fetches until the signal is aborted. Rejects if a fetch fails, or if a position is outside its log. */
  run(signal: AbortSignal): Promise<void>;
}

interface Position {
  offset: bigint;
  /** The start time of the database server that answered the last fetch. Undefined until the first fetch after a seek. */
  serverStart?: string;
}

/**
 * How often every partition is fetched, in case a notification was lost. While the process receives no notifications, the
 * interval grows to EVENT_BACK_OFF_MS.
 */
const POLL_MS = 1_000;
/** How much of one partition a fetch returns, unless its first batch is larger. */
const PARTITION_BYTES = 262_144;
const MAX_PARTITIONS = 32;

/** Runs one statement at a time, for all partitions that are due. */
export function createFetcher(
  connections: Connections,
  { topic: { name: topic }, onFetched }: Pick<MembershipOptions, "topic" | "onFetched">,
): Fetcher {
  /** Each seek makes a new entry, which tells a fetch in flight that it is out of date. */
  const positions = new Map<number, Position>();
  const resumed = new Set<number>();
  /** The partitions that may have records beyond their position, in the order of their turns. */
  const due = new Set<number>();
  const wakeup = createWakeup();

  function wake(partition?: number): void {
    for (const each of partition === undefined ? positions.keys() : [partition]) {
      due.add(each);
      if (resumed.has(each)) wakeup.notify();
    }
  }

  function offer(partition: number, { first, content, serverStart }: Appended): void {
    const position = positions.get(partition);
    // The batch is taken without a fetch only if it is the next one, the reader has room (it is not paused), and the
    // database has not restarted or failed over since the last fetch. After a failover, the offsets that were read before it
    // may belong to other records (invariant 5).
    if (position?.offset !== first || position.serverStart !== serverStart || !resumed.has(partition))
      return wake(partition);
    const records = decodeBatch(content, { topic, partition }, first);
    const next = first + BigInt(records.length);
    if (onFetched(partition, { from: first, next, end: next, records })) position.offset = next;
  }

  async function fetch(partitions: readonly number[]): Promise<void> {
    const startedAt = performance.now();
    const asked = new Map(partitions.map((partition) => [partition, positions.get(partition)!]));
    for (const partition of partitions) due.delete(partition);
    const offsets = new Map(Array.from(asked, ([partition, { offset }]) => [partition, offset]));
    const results = await request(connections, `Fetching from topic ${topic}`, () =>
      fetchRecords(connections.requests, topic, offsets, PARTITION_BYTES),
    );
    let count = 0;
    for (const [partition, fetched] of results) {
      count += fetched.records.length;
      const position = asked.get(partition)!;
      if (positions.get(partition) !== position) continue;
      const { from, next, start, end } = fetched;
      if (next === from && from !== end)
        throw new EventLogError(
          `${topic} partition ${partition} has no record at offset ${from}; its range is ${start} to ${end}`,
        );
      position.serverStart = fetched.serverStart;
      // If `offer` has moved the position during this fetch, the result is dropped, because it would repeat records.
      if (next > from && position.offset === from && onFetched(partition, fetched)) position.offset = next;
      if (position.offset < end) due.add(partition);
    }
    const restMs = batchDelayMs(performance.now() - startedAt);
    // The publisher of a single record may be waiting for its delivery, and would send nothing during the wait.
    if (count > 1 && restMs > 0) await sleep(restMs);
  }

  return {
    wake,
    offer,
    reads: (name, partition) => name === topic && positions.has(partition),
    seek(partition, offset) {
      positions.set(partition, { offset });
      wake(partition);
    },
    pause: (partition) => void resumed.delete(partition),
    resume(partition) {
      resumed.add(partition);
      if (due.has(partition)) wakeup.notify();
    },
    reset() {
      for (const each of [positions, resumed, due]) each.clear();
    },
    async run(signal) {
      const ended = new AbortController();
      using _poll = { [Symbol.dispose]: () => ended.abort() };
      const backOff = { activity: connections.listener, maxMs: EVENT_BACK_OFF_MS };
      const loop = {
        name: "Polling the log",
        intervalMs: POLL_MS,
        signal: ended.signal,
        waitsFirst: true,
        backOff,
      };
      void repeat(loop, () => wake());
      while (!signal.aborted) {
        const ready = [...due].filter((partition) => resumed.has(partition));
        if (ready.length > 0) await fetch(ready.slice(0, MAX_PARTITIONS));
        else await wakeup.wait(POLL_MS, signal);
      }
    },
  };
}
