import { type Batch, finishAsFailed, type PendingRecord } from "./pending-record.ts";

/** The part of a producer that each event log implements. */
export interface ProducerBackend {
  /** What messages call the log. */
  readonly name: string;
  /** @param publishTimeoutMs the time limit for sending one batch, including its retries. */
  createSender(topic: string, publishTimeoutMs: number): Sender;
}

/** Writes the batches of one topic to the log. Its calls never overlap, and end promptly when their signal is aborted. */
export interface Sender {
  /** What public messages call the log. */
  readonly destination: string;
  /** The public text for a failure of `connect`, if the sender knows more than the error says. */
  readonly describeUnreachable?: (error: unknown) => string;
  /** Whether a batch costs the log so much more than a record does that a busy process should wait for larger ones. */
  readonly hasCostlyBatches?: boolean;
  /** If false, `connect` must succeed before the next `send`. */
  readonly isConnected: boolean;
  /** Why a reachable log is rejecting every record. Records are still sent. */
  readonly rejectionReason?: string | undefined;
  connect(signal: AbortSignal): Promise<void>;
  /**
   * Sends a batch whose records are all marked as `sent`. It removes that mark from the `fresh` ones, which were never sent
   * before, if they were certainly not written, and finishes the records that the log rejects for good. Never rejects.
   */
  send(batch: Batch, fresh: ReadonlySet<PendingRecord>, signal: AbortSignal): Promise<SendResult>;
  disconnect(): void;
}

/** What became of a batch. Its unfinished records are queued again, unless it must be resent. */
export interface SendResult {
  /** The first offset in each partition that was written. Negative if the log no longer knows it. */
  readonly written?: ReadonlyMap<number, bigint>;
  readonly failure?: SendFailure | undefined;
  /** The batch may have been written, and exactly this batch must be sent next, so that the log can tell. */
  readonly mustResend?: boolean;
}

/** Why records cannot be published. */
export interface SendFailure {
  readonly cause: "BROKER_AWAY" | "TOPIC_MISSING";
  readonly detail: string;
  /** A partition's leader has changed, which is no outage. New records wait for the next attempt. */
  readonly isLeaderChange?: boolean;
  /** For the process's log, because `detail` is public. */
  readonly error?: unknown;
}

/** How long a topic may be missing before its records are rejected. */
const TOPIC_MISSING_MS = 3_000;

/** Fails a record whose topic or partition is missing, unless that may still be in the course of being created. */
export function rejectIfMissingTooLong(pending: PendingRecord, detail: string): void {
  if (performance.now() - pending.since >= TOPIC_MISSING_MS) finishAsFailed(pending, "TOPIC_MISSING", detail);
}
