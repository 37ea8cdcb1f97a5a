import { type LogPosition, type StoredEvent } from "../event.ts";
import { type ExaminedEvent } from "../filter/examine.ts";
import { type ShortPart } from "../retention/parts.ts";
import { type LogOffsets } from "../tail/cursor.ts";
import { type AllEvents, type Visibility } from "../tenants/visibility.ts";
import { type SearchQuery } from "./search.ts";

/**
 * Reads stored events by their log position. If a topic was recreated, only the events of its current log count. Offsets
 * must not exceed {@link LogProgress.passed}: beyond it there may be holes that are filled later.
 */
export interface StoredLog {
  /** Returns how far the log can be read. `group` is the consumer group that stores the topic. */
  logProgress(source: { readonly group: string; readonly topic: string }): Promise<LogProgress>;
  /**
   * Gives `read` a log whose calls all reach one database server, until it ends. Replicas behind a load balancer differ
   * in their progress, and that of one says nothing about the events on another.
   */
  onOneServer<T>(read: (log: StoredLog) => Promise<T>, signal?: AbortSignal): Promise<T>;
  /** Returns how far retention has advanced. */
  logFloor(topic: string, signal?: AbortSignal): Promise<LogFloors>;
  /** Reads the first events between two sets of offsets; at least one if there are any. */
  readLog(topic: string, query: LogQuery, signal?: AbortSignal): Promise<LogChunk>;
  /**
   * Finds, in each partition, the offset of the first event accepted at or after a time, or the end if there is none.
   * The result is never too late. It can be too early if many events accepted before that time were stored after it,
   * such as when the store was rebuilt from the log.
   */
  offsetsSince(topic: string, query: SinceQuery, signal?: AbortSignal): Promise<LogOffsets>;
  /**
   * Finds the offsets at which the newest `count` matches start (fewer, if there are not enough). Events are ranked by
   * accept time, but never as older than an earlier event in the same partition.
   */
  offsetsOfNewest(topic: string, query: NewestQuery, signal?: AbortSignal): Promise<Newest>;
  /** Returns whether an event was stored from each record, in order. None is from a duplicate's. */
  areStored(topic: string, records: readonly RecordReference[]): Promise<readonly boolean[]>;
  /** Counts the events stored from a range, for the audit. The cost grows with the range. */
  countStored(range: PartitionRange): Promise<StoredOffsets>;
  /** Describes what retention has left of a topic. It does not depend on the current settings. */
  retained(topic: string, signal?: AbortSignal): Promise<Retained>;
  /** Measures the whole store. The cost does not grow with the number of events. */
  usage(signal?: AbortSignal): Promise<StoreUsage>;
}

/** A record of a topic. */
export interface RecordReference extends Omit<LogPosition, "topic"> {
  /** Tells the record from an earlier one at the same offset, which a restored log can have had. Any record matches without it. */
  readonly acceptTime?: number;
}

/** An offset range. `to` is exclusive. */
export interface OffsetRange {
  readonly from: bigint;
  readonly to: bigint;
}

/** An offset range in one log of a partition. */
export interface PartitionRange extends OffsetRange {
  readonly topic: string;
  readonly partition: number;
  /** When reading of this log began, as the checkpoint has it. Anything stored earlier belongs to a previous log. */
  readonly logSince: string;
}

/** The events that were stored from a range. */
export interface StoredOffsets {
  readonly count: bigint;
  /** Their offsets, as the fewest ranges, in order. */
  readonly ranges: readonly OffsetRange[];
}

/** The input of {@link StoredLog.readLog}. */
export interface LogQuery {
  /** Tails share what is read, and each applies its own visibility. */
  readonly visibility: AllEvents;
  readonly from: LogOffsets;
  readonly to: LogOffsets;
  /** The read stops at about this size. Each event counts as its payload plus {@link EVENT_OVERHEAD}. */
  readonly bytes: number;
}

/** The bytes that an event counts for besides its payload. */
export const EVENT_OVERHEAD = 1_024;

/** The result of {@link StoredLog.readLog}. */
export interface LogChunk {
  /** In offset order within each partition. Partitions are interleaved roughly by accept time. */
  readonly events: readonly ExaminedEvent[];
  /** The offsets to continue from. */
  readonly next: LogOffsets;
}

/**
 * Sorts events by accept time but keeps each partition in offset order, which can differ because of clock skew. Each
 * partition's events must be given in offset order.
 */
export function interleave<Event extends { readonly stored: Pick<StoredEvent, "acceptTime" | "position"> }>(
  events: readonly Event[],
): Event[] {
  const latest = new Map<number, number>();
  const timed = events.map((event) => {
    const { acceptTime, position } = event.stored;
    const time = Math.max(latest.get(position.partition) ?? acceptTime, acceptTime);
    latest.set(position.partition, time);
    return { time, event };
  });
  return timed.toSorted((a, b) => a.time - b.time).map(({ event }) => event);
}

/** Computes the result of {@link StoredLog.offsetsOfNewest} from the last `count` matches of each partition, in any order. */
export function newestOf(
  matches: readonly Pick<StoredEvent, "acceptTime" | "position">[],
  { count, to }: Pick<NewestQuery, "count" | "to">,
): Newest {
  // Of events with one accept time, those in lower partitions count as newer.
  const sorted = matches.toSorted(
    ({ position: a }, { position: b }) => b.partition - a.partition || Number(a.offset - b.offset),
  );
  const oldestFirst = interleave(sorted.map((stored) => ({ stored })));
  const newest = oldestFirst.toReversed().slice(0, count);
  const starts = newest.map(({ stored: { position } }) => [position.partition, position.offset] as const);
  return { offsets: new Map([...to, ...starts]), count: newest.length };
}

/** The input of {@link StoredLog.offsetsSince}. */
export interface SinceQuery {
  /** In milliseconds since 1970. */
  readonly time: number;
  /** The exclusive end of the search. */
  readonly to: LogOffsets;
}

/** The input of {@link StoredLog.offsetsOfNewest}. */
export interface NewestQuery extends SearchQuery {
  readonly visibility: Visibility;
  readonly count: number;
  /** The exclusive end of the search. */
  readonly to: LogOffsets;
  /** The limit on records searched in each partition. */
  readonly lookBack: bigint;
}

/** The result of {@link StoredLog.offsetsOfNewest}. */
export interface Newest {
  readonly offsets: LogOffsets;
  /** How many matches were found. */
  readonly count: number;
}

/** The result of {@link StoredLog.retained}. */
export interface Retained {
  /** Whether a whole period with events was removed. What the short retention removes does not count. */
  readonly hasRemovedEvents: boolean;
  /** The start of the earliest period that is kept, in milliseconds since 1970, if it is known. */
  readonly since: number | undefined;
}

/** The result of {@link StoredLog.usage}. */
export interface StoreUsage {
  /** The disk space of the events and their indexes. */
  readonly bytes: number;
  /** An estimate of the space that one event takes; 0 if there are none. */
  readonly bytesPerEvent: number;
  /** The time of the oldest event, if there is any. */
  readonly oldestTime: bigint | undefined;
  /** The periods that retention has set aside. Their space is not part of `bytes`. */
  readonly detached: { readonly count: number; readonly bytes: number };
}

/** A consumer group's progress in a topic. Partitions from which nothing was ever stored are omitted. */
export interface LogProgress {
  /** In each partition, every record below this offset is accounted for. */
  readonly passed: LogOffsets;
  /**
   * When Weir started reading each partition's current log, in milliseconds since 1970. Earlier events at the same
   * offsets came from a deleted topic. For the first log this is when the database was created, so that cursors from an
   * earlier database are recognised.
   */
  readonly began: ReadonlyMap<number, number>;
  /** Oldest first. Only a log in PostgreSQL has any, because only that log goes back in time with the database. */
  readonly serverChanges?: readonly ServerChange[];
  /** No earlier than any time in `began` and `serverChanges`, or than the database's creation. It changes when they do. */
  readonly since: number;
  /** The highest generation of the checkpoints. It changes when the group's offsets are reset. */
  readonly generation?: number;
}

/** A restart, switchover or failover of the database. */
export interface ServerChange {
  /** In milliseconds since 1970. */
  readonly at: number;
  /** How far the topic was stored after the change. Any later offset that was read before the change has been lost. */
  readonly passed: LogOffsets;
}

/** How far retention has advanced in a topic. */
export interface LogFloor {
  /**
   * For each partition, the offset from which no event has been removed. Partitions that have lost nothing are omitted.
   */
  readonly offsets: LogOffsets;
  /** The accept time of the last removed event in milliseconds since 1970, or undefined if none was removed. */
  readonly receiveTime: number | undefined;
}

/** The floor that applies to every reader, and those that apply only to the readers of what the short retention has removed. */
export interface LogFloors extends LogFloor {
  readonly short: readonly (LogFloor & Pick<ShortPart, "pattern" | "removedTypes">)[];
}
