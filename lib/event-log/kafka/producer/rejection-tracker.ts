import { type Logger } from "#runtime/log.ts";

import { type ProduceError } from "./produce-errors.ts";
import { type PendingRecord } from "../../producer/pending-record.ts";

/** Detects a broker that responds but rejects every record, an outage that no other health check sees. */
export interface RejectionTracker {
  /** Records a permanent rejection. Returns the message for the sender and whether the record itself is the problem. */
  add(
    error: ProduceError,
    pending: PendingRecord,
    detail: string,
  ): { readonly message: string; readonly isRecordSpecific: boolean };
  /** Call when the broker accepts a record. */
  clear(): void;
  /** The latest rejection that applies to all records, unless a record has been accepted since. */
  readonly unhealthyReason: string | undefined;
}

/** A timestamp this close to now came from this server's clock. Replayed records have older ones. */
const CLOCK_MS = 60_000;
/**
 * The unhealthy state expires after this long. Otherwise an unready server would get no traffic, and no record could
 * ever show that the broker has recovered.
 */
const UNHEALTHY_MS = 30_000;

/** Creates a tracker for one topic that logs when rejections start and stop. */
export function createRejectionTracker(topic: string, log: Logger): RejectionTracker {
  let rejected: { readonly detail: string; readonly at: number } | undefined;
  return {
    add(error, { record }, detail) {
      const isClockSkew =
        error.name === "INVALID_TIMESTAMP" && Math.abs(record.timestamp - Date.now()) < CLOCK_MS;
      if (error.isRecordSpecific && !isClockSkew) return { message: detail, isRecordSpecific: true };
      const message = isClockSkew
        ? `${detail}: the broker's clock and this server's clock (${new Date().toISOString()}) are too far apart. Synchronize them`
        : detail;
      if (rejected === undefined) log.warn("Kafka is rejecting every record", { topic, reason: message });
      rejected = { detail: message, at: performance.now() };
      return { message, isRecordSpecific: false };
    },
    clear() {
      if (rejected !== undefined) log.info("Kafka is accepting records again", { topic });
      rejected = undefined;
    },
    get unhealthyReason() {
      return rejected !== undefined && performance.now() - rejected.at < UNHEALTHY_MS
        ? rejected.detail
        : undefined;
    },
  };
}
