import { type Notifier } from "#postgres/db/notifier.ts";
import { BATCH_INTERVAL_MS, batchDelayMs } from "#runtime/batching.ts";

/** One partition's batch, whose commit the database has confirmed. */
export interface Appended {
  readonly first: bigint;
  /** The result of `encodeBatch`. */
  readonly content: Buffer;
  /** When the database server that confirmed it started. */
  readonly serverStart: string;
}

/** A group member in this process. */
export interface LocalReader {
  reads(topic: string, partition: number): boolean;
  /** Takes the batch if a fetch would return the same, and otherwise fetches the partition. */
  offer(partition: number, appended: Appended): void;
  /** Notes that a partition has new records. Without one, that any may have. */
  wake(partition?: number): void;
}

/** Announces one append to its readers: directly to those in this process, and with NOTIFY to the others. */
export interface Announcement {
  /** The notifications to send right behind the append. */
  readonly payloads: readonly string[];
  /** Call it for each partition, and only after the commit. */
  complete(partition: number, appended: Appended): void;
}

/**
 * An append sends a notification if none was sent for this long, even if all its readers are in this process. A process that
 * receives none takes Weir for idle and polls less often, so it would be late to report a backlog.
 */
const NOTIFY_ANYWAY_MS = 1_000;
/** The gap between appends is a moving average, because at any rate some are close together by chance. */
const AVERAGED_GAPS = 8;
/** A longer gap counts as this, so that a pause is soon forgotten. */
const MAX_GAP_MS = 2 * BATCH_INTERVAL_MS;

/**
 * Returns the function that a sender calls as it begins an append. A partition that is read in this process then needs
 * neither a notification nor a fetch.
 */
export function createAnnouncer(
  topic: string,
  readers: ReadonlySet<LocalReader>,
  notifier: Notifier,
): (partitions: readonly number[]) => Announcement {
  let beganAt = -Infinity;
  let meanGapMs = MAX_GAP_MS;
  let notifiedAt = -Infinity;
  const payloadOf = (partition: number): string => `${topic} ${partition}`;
  const readersOf = (partition: number): readonly LocalReader[] =>
    [...readers].filter((reader) => reader.reads(topic, partition));

  return (partitions) => {
    const now = performance.now();
    meanGapMs += (Math.min(now - beganAt, MAX_GAP_MS) - meanGapMs) / AVERAGED_GAPS;
    // If the producer keeps skipping most of its wait, a local reader is only woken, and can fetch several appends at once.
    // Storing each in a transaction of its own would slow the publishers.
    const isTooSoon = batchDelayMs(meanGapMs) > BATCH_INTERVAL_MS / 2;
    beganAt = now;
    const notified = partitions.filter(
      (partition) => now - notifiedAt >= NOTIFY_ANYWAY_MS || readersOf(partition).length === 0,
    );
    if (notified.length > 0) notifiedAt = now;
    return {
      payloads: notified.map(payloadOf),
      complete(partition, appended) {
        const local = readersOf(partition);
        // The partition has moved to another process during the append.
        if (local.length === 0 && !notified.includes(partition)) notifier.send(payloadOf(partition));
        for (const reader of local) {
          if (isTooSoon) reader.wake(partition);
          else reader.offer(partition, appended);
        }
      },
    };
  };
}
