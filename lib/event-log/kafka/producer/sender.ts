import { publicErrorText, EventLogError } from "../../errors.ts";
import { type Batch, finishAsFailed, type PendingRecord } from "../../producer/pending-record.ts";
import {
  rejectIfMissingTooLong,
  type Sender,
  type SendFailure,
  type SendResult,
} from "../../producer/sender.ts";
import { within } from "../../waiting.ts";
import {
  type Adapter,
  type PartitionResponse,
  type ProduceSession,
  type ProduceSessionOptions,
  TopicMissingError,
} from "../adapter.ts";
import { produceError } from "./produce-errors.ts";
import { createRejectionTracker } from "./rejection-tracker.ts";

/**
 * Creates a sender with its own produce session. Its batches must not overlap, because that can corrupt a client's sequence
 * numbers (docs/internals/decisions/kafka-client.md).
 *
 * If a request may have reached the broker, the same session resends exactly the same batch, and the broker
 * deduplicates it by sequence number. If that is not possible, the session is replaced. A record may then be written
 * twice, which downstream deduplication absorbs, but no record is lost.
 */
export function createKafkaSender(
  adapter: Pick<Adapter, "openProduceSession">,
  options: ProduceSessionOptions,
  publishTimeoutMs: number,
): Sender {
  const { topic, connection, log } = options;
  const rejections = createRejectionTracker(topic, log);
  let session: ProduceSession | undefined;

  function disconnect(): void {
    session?.destroy();
    session = undefined;
  }

  /** Applies each partition's result. `fresh` holds the records that no earlier request can have written. */
  function handleResponses(
    batch: Batch,
    responses: readonly PartitionResponse[],
    fresh: ReadonlySet<PendingRecord>,
  ): SendResult {
    const written = new Map<number, bigint>();
    let failure: SendFailure | undefined;
    for (const [partition, records] of batch) {
      const matching = responses.filter((response) => response.partition === partition);
      const response = matching.find(({ errorCode }) => errorCode === 0) ?? matching[0];
      if (response?.errorCode === 0) {
        rejections.clear();
        written.set(partition, response.baseOffset);
        continue;
      }
      // kafkajs omits a partition if, during a retry, its leadership moves to a broker that has already responded.
      const error = response === undefined ? undefined : produceError(response.errorCode);
      const detail = `Kafka rejected records for ${topic} partition ${partition}: ${error?.name ?? "partition missing from the response"}`;
      // An offset means the records were appended despite the error. A leader that is replaced while waiting for its
      // followers responds with NOT_LEADER_OR_FOLLOWER.
      const isNotWritten = error?.written === "no" && response!.baseOffset < 0n;
      for (const each of records) {
        if (isNotWritten && fresh.has(each)) each.sent = false;
        if (error?.isRecordSpecific && records.length > 1) each.alone = true;
        else if (error?.rejection === "REJECTED") {
          const { message, isRecordSpecific } = rejections.add(error, each, detail);
          finishAsFailed(each, "REJECTED", message, isRecordSpecific);
        } else if (error?.rejection !== undefined)
          finishAsFailed(each, error.rejection, detail, error.isRecordSpecific);
        else if (error?.missing) rejectIfMissingTooLong(each, detail);
      }
      // Another partition's failure may be an outage, which a leader change must not hide.
      const isLeaderChange = error?.isLeaderChange ?? true;
      if (error?.rejection === undefined && (failure === undefined || !isLeaderChange))
        failure = { cause: error?.missing ? "TOPIC_MISSING" : "BROKER_AWAY", detail, isLeaderChange };
    }
    // The session's sequence numbers have advanced past records that were not written.
    if (written.size < batch.size) disconnect();
    return { written, failure };
  }

  /** Handles a send that got no response. */
  function handleSendError(records: readonly PendingRecord[], error: unknown): SendResult {
    const missing = error instanceof TopicMissingError ? error : undefined;
    const detail = missing
      ? `cannot publish to topic ${topic}: ${publicErrorText(error)}`
      : `Kafka is not accepting records for ${topic}: ${publicErrorText(error)}`;
    const failure: SendFailure = { cause: missing ? "TOPIC_MISSING" : "BROKER_AWAY", detail, error };
    if (session !== undefined && records.some(({ isFinished }) => !isFinished))
      return { failure, mustResend: true };
    disconnect();
    if (missing !== undefined) {
      const { partition } = missing;
      for (const each of records) {
        if (partition === undefined || each.record.partition === partition)
          rejectIfMissingTooLong(each, detail);
      }
    }
    return { failure };
  }

  return {
    destination: `Kafka at ${connection.brokers.join(", ")}`,
    get isConnected() {
      return session !== undefined;
    },
    get rejectionReason() {
      return rejections.unhealthyReason;
    },
    async connect(signal) {
      session = adapter.openProduceSession(options);
      try {
        const limit = connection.connectTimeoutMs + connection.requestTimeoutMs;
        await within(limit, "Connecting to Kafka", session.connect(), signal);
      } catch (error) {
        disconnect();
        throw error;
      }
    },
    async send(batch, fresh, signal) {
      const current = session!;
      const before = current.produceRequests;
      const records = [...batch.values()].flat();
      try {
        const sent = current.send(records.map(({ record }) => record));
        const response = await within(publishTimeoutMs, "Publishing", sent, signal);
        return handleResponses(batch, response.partitions, response.wasRetried ? new Set() : fresh);
      } catch (error) {
        // A timed-out attempt keeps running, and a failed one may still have a request to write. Discard the session to
        // stop that, because only then is the request count final. A batch that was sent before is always safe to resend.
        const isRetry = fresh.size === 0;
        if (error instanceof EventLogError || (!isRetry && current.produceRequests === before)) disconnect();
        if (current.produceRequests === before) for (const each of fresh) each.sent = false;
        return handleSendError(records, error);
      }
    },
    disconnect,
  };
}
