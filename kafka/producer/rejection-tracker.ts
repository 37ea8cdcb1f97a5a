import { type Logger } from "#runtime/log.ts";

import { type ProduceError } from "./produce-errors.ts";
import { type PendingRecord } from "./pending-record.ts";

/** What is known of a broker that answers and takes no record: an outage that nothing else shows. */
export interface RejectionTracker {
  /** The broker has rejected a record for good. Answers why, in words for whoever sent it, and whether for its own sake. */
  add(
    error: ProduceError,
    pending: PendingRecord,
    detail: string,
  ): { readonly message: string; readonly isRecordSpecific: boolean };
  /** The broker has taken a record. */
  clear(): void;
  /** Why the broker takes no records: none was taken since one was rejected for what is not its own fault; undefined otherwise. */
  readonly unhealthyReason: string | undefined;
}

/** A record's time is our clock's where it is no further from it; others come with what is sent again. */
const CLOCK_MS = 60_000;
/**
 * Whoever is told of the fault may send no more records, and none would show that it is over: after so long without a
 * further rejection it is taken to be.
 */
const HOLD_MS = 30_000;

/** Watches what a topic's lane is told, and logs each turn. */
export function createRejectionTracker(topic: string, log: Logger): RejectionTracker {
  let rejected: { readonly detail: string; readonly at: number } | undefined;
  return {
    add(error, { record }, detail) {
      const isClockSkew =
        error.name === "INVALID_TIMESTAMP" && Math.abs(record.timestamp - Date.now()) < CLOCK_MS;
      if (error.isRecordSpecific && !isClockSkew) return { message: detail, isRecordSpecific: true };
      const message = isClockSkew
        ? `${detail}: its clock and that of this server (${new Date().toISOString()}) are too far apart, and one must be set right`
        : detail;
      if (rejected === undefined) log.warn("Kafka rejects every record", { topic, reason: message });
      rejected = { detail: message, at: performance.now() };
      return { message, isRecordSpecific: false };
    },
    clear() {
      if (rejected !== undefined) log.info("Kafka takes records again", { topic });
      rejected = undefined;
    },
    get unhealthyReason() {
      return rejected !== undefined && performance.now() - rejected.at < HOLD_MS
        ? rejected.detail
        : undefined;
    },
  };
}
