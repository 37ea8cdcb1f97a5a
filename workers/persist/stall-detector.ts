import { type LogRange } from "#event-log/log.ts";
import { type Logger } from "#runtime/log.ts";

import { type Persist, type InFlight } from "./persist.ts";

/** Detects partitions that make no progress although nothing has failed. */
export interface StallDetector {
  /** Call periodically with each partition's offsets, or with an empty map if the log is unavailable. */
  update(ranges: ReadonlyMap<number, Pick<LogRange, "end" | "stable">>): void;
  /** Call periodically. Logs each stall once. */
  logNewStalls(): void;
  /** What is stalled, since when, and the likely cause. */
  readonly unhealthyReason: string | undefined;
}

/** How long a wait for a database or the dead-letter topic, including retries, may take before it is reported. */
const SLOW_MS = 8_000;
/** How long another producer's open transaction must be seen to block a partition before it is reported. */
const BLOCKED_MS = 4_000;

interface Blocked {
  readonly topic: string;
  readonly partition: number;
  readonly offset: bigint;
  /** When it was first seen, in milliseconds since 1970. */
  readonly since: number;
  /** When it was last seen. The transaction may have ended right afterwards. */
  readonly seenAt: number;
}

/** See {@link StallDetector}. */
export function createStallDetector(
  persist: Pick<Persist, "progress" | "inFlight">,
  log: Logger,
  usesOpenSearch: boolean,
): StallDetector {
  let blocked: readonly Blocked[] = [];
  const logged = new Set<string>();

  function slow(): string[] {
    return persist.inFlight
      .filter(({ since }) => Date.now() - since >= SLOW_MS)
      .map((each) => describeSlow(each, usesOpenSearch));
  }

  function longBlocked(): string[] {
    const isStillWaiting = ({ partition, offset }: Blocked): boolean =>
      persist.progress.some((each) => each.partition === partition && each.nextOffset === offset);
    return blocked
      .filter((each) => each.seenAt - each.since >= BLOCKED_MS && isStillWaiting(each))
      .map(describeBlocked);
  }

  return {
    update(ranges) {
      const seenAt = Date.now();
      blocked = persist.progress.flatMap(({ topic, partition, nextOffset: offset, state }) => {
        const range = ranges.get(partition);
        if (state !== "assigned" || offset === undefined || range === undefined) return [];
        if (offset < range.stable || offset >= range.end) return [];
        const before = blocked.find((each) => each.partition === partition && each.offset === offset);
        return [{ topic, partition, offset, since: before?.since ?? seenAt, seenAt }];
      });
    },
    logNewStalls() {
      const now = [...slow(), ...longBlocked()];
      for (const reason of now)
        if (!logged.has(reason)) log.warn("Records are waiting to be stored", { reason });
      logged.clear();
      for (const reason of now) logged.add(reason);
    },
    get unhealthyReason() {
      const reasons = [...slow(), ...longBlocked()];
      return reasons.length === 0 ? undefined : reasons.join("; ");
    },
  };
}

function describeSlow({ topic, partition, from, since }: InFlight, usesOpenSearch: boolean): string {
  const others = usesOpenSearch ? "OpenSearch or the dead-letter topic" : "the dead-letter topic";
  const what =
    from === undefined
      ? `${topic} partition ${partition} has been waiting to be taken over`
      : `${topic} partition ${partition}: records from offset ${from} on have been waiting to be stored`;
  return `${what} since ${timeOf(since)}: PostgreSQL is slow or blocked by a lock, or ${others} is not responding`;
}

function describeBlocked({ topic, partition, offset, since }: Blocked): string {
  return (
    `${topic} partition ${partition}: records from offset ${offset} on have been waiting since ${timeOf(since)} for the end of ` +
    `an open transaction of another producer; Kafka delivers nothing past its first record until then`
  );
}

function timeOf(ms: number): string {
  return new Date(ms).toISOString();
}
