import { type LogChunk, type LogQuery, type StoredLog } from "#core/store/log.ts";
import { type LogOffsets, type TailPosition } from "#core/tail/cursor.ts";

import { atMost } from "./offsets.ts";

/** A topic's events in a store. */
export interface StoredTopic {
  readonly store: StoredLog;
  /** The consumer group that stores the topic. */
  readonly group: string;
  readonly topic: string;
}

/**
 * Reads from one database server, with `to` lowered to what that server has stored. A replica can be behind the one that
 * reported `to`, and so can the primary after a failover. Reading further would take missing events for empty offsets.
 * A server that still has an earlier log of the topic has stored nothing.
 */
export function readStored<T>(
  { store, group, topic }: StoredTopic,
  to: TailPosition,
  read: (log: StoredLog, stored: LogOffsets) => Promise<T>,
  signal?: AbortSignal,
): Promise<T> {
  return store.onOneServer(async (log) => {
    const own = await log.logProgress({ group, topic });
    return read(log, atMost(to.offsets, own.since < to.since ? new Map() : own.passed));
  }, signal);
}

/** What the live reader needs of a store. */
export interface LiveLog {
  readLog(topic: string, query: LogQuery & { readonly since: number }): Promise<LogChunk>;
}

/** `readLog` for a URL that may lead to several replicas. If the replica is behind, the chunk ends early or is empty. */
export function readingReplicas(source: StoredTopic): LiveLog {
  return {
    readLog: (topic, { since, ...query }) =>
      readStored(source, { offsets: query.to, since }, (log, to) => log.readLog(topic, { ...query, to })),
  };
}
