import { BATCH_OVERHEAD } from "#core/record-size.ts";

import { type OutgoingRecord, type PublishResult } from "../log.ts";

/** A record between `publish` and its result. */
export interface PendingRecord {
  readonly record: OutgoingRecord;
  /** An upper limit on the record's size within a batch. */
  readonly bytes: number;
  /** When it was queued, by `performance.now()`. */
  readonly since: number;
  /** Whether it may be in the log. */
  sent: boolean;
  /** Send it in its own batch, to find out which record caused a shared batch to be rejected. */
  alone: boolean;
  isFinished: boolean;
  /** Sets the result. Only the first call has an effect. */
  finish(result: PublishResult): void;
}

/** Fails a record: the outcome is "unknown" if it may be in the log, and "refused" otherwise. */
export function finishAsFailed(
  pending: PendingRecord,
  cause: Extract<PublishResult, { outcome: "refused" }>["cause"],
  detail: string,
  isRecordSpecific = false,
): void {
  pending.finish(
    pending.sent ? { outcome: "unknown", detail } : { outcome: "refused", cause, isRecordSpecific, detail },
  );
}

/** The contents of one produce request: records by partition, in order. */
export type Batch = ReadonlyMap<number, readonly PendingRecord[]>;

const MAX_RECORDS = 500;
const MAX_BYTES = 8 * 1024 * 1024;

/**
 * Selects the next batch. To preserve partition order, once a record does not fit, no later record of that partition is
 * included.
 */
export function nextBatch(waiting: Iterable<PendingRecord>, maxBatchBytes: number): Batch {
  const batch = new Map<number, PendingRecord[]>();
  const sizes = new Map<number, number>();
  const full = new Set<number>();
  let records = 0;
  let bytes = 0;
  for (const pending of waiting) {
    if (records === MAX_RECORDS || (records > 0 && bytes + pending.bytes > MAX_BYTES)) break;
    const { partition } = pending.record;
    if (full.has(partition)) continue;
    const others = batch.get(partition);
    const size = (sizes.get(partition) ?? BATCH_OVERHEAD) + pending.bytes;
    if (others !== undefined && (size > maxBatchBytes || pending.alone)) {
      full.add(partition);
      continue;
    }
    if (others === undefined) batch.set(partition, [pending]);
    else others.push(pending);
    if (pending.alone) full.add(partition);
    sizes.set(partition, size);
    records += 1;
    bytes += pending.bytes;
  }
  return batch;
}

/** Copies a set whose members change all the time, which ends the chain of its hash tables (see lib/runtime/in-flight.ts). */
export function renewed(records: ReadonlySet<PendingRecord>): Set<PendingRecord> {
  return new Set(records.values());
}
