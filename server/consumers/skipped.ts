import { listSkipped } from "#postgres/consumers/skips.ts";

import { findLosses } from "../accounting/losses.ts";
import { type GroupLog, type GroupSnapshot, type SnapshotSources } from "./snapshot.ts";

/** The records that were skipped, and neither stored later nor acknowledged. */
export interface Skipped {
  /** An upper bound, which is above 0. */
  readonly records: bigint;
  /** Undefined if the log is unavailable. */
  readonly storable: Storable | undefined;
}

/** The skipped records that the log still has. */
interface Storable {
  readonly records: bigint;
  /** The first of them in each partition. */
  readonly firstOffsets: ReadonlyMap<number, bigint>;
}

/** Finds what a group has skipped. Returns undefined if that is nothing, or if the group is not the one that stores events. */
export async function findSkipped(
  sources: SnapshotSources,
  { group, log }: GroupSnapshot,
  signal: AbortSignal,
): Promise<Skipped | undefined> {
  if (group !== sources.group) return undefined;
  const { skippedRecords: records } = await findLosses(sources, signal);
  if (records === 0n) return undefined;
  return { records, storable: log && (await findStorable(sources, log, signal)) };
}

async function findStorable(
  sources: SnapshotSources,
  { ranges }: GroupLog,
  signal: AbortSignal,
): Promise<Storable> {
  const firstOffsets = new Map<number, bigint>();
  let records = 0n;
  const skips = await listSkipped(sources.database, sources, signal);
  for (const { partition, from, to, isAcknowledged } of skips) {
    const start = ranges.get(partition)?.start ?? to;
    if (isAcknowledged || to <= start) continue;
    const first = from > start ? from : start;
    records += to - first;
    firstOffsets.getOrInsert(partition, first);
  }
  return { records, firstOffsets };
}
