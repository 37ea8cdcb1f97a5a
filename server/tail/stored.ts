import { type StoredLog } from "#core/store/log.ts";
import { type LogOffsets } from "#core/tail/cursor.ts";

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
 */
export function readStored<T>(
  { store, group, topic }: StoredTopic,
  to: LogOffsets,
  read: (log: StoredLog, stored: LogOffsets) => Promise<T>,
  signal?: AbortSignal,
): Promise<T> {
  return store.onOneServer(
    async (log) => read(log, atMost(to, (await log.logProgress({ group, topic })).passed)),
    signal,
  );
}

/** `readLog` for a URL that may lead to several replicas. If the replica is behind, the chunk ends early or is empty. */
export function readingReplicas(source: StoredTopic): Pick<StoredLog, "readLog"> {
  return {
    readLog: (topic, query, signal) =>
      readStored(source, query.to, (log, to) => log.readLog(topic, { ...query, to }, signal), signal),
  };
}
