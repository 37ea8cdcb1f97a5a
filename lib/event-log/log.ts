import { type RecordHeader } from "#core/cloudevents/kafka-binary.ts";
import { type LogPosition } from "#core/event.ts";
import { type OffsetRange } from "#core/store/log.ts";
import { type Logger } from "#runtime/log.ts";
import { type ProducerConfig } from "#runtime/settings/event-log/producer.ts";
import { type Telemetry } from "#runtime/telemetry.ts";
import { type TraceContext } from "#runtime/telemetry/trace-context.ts";

import { type Topic, type TopicLayout } from "./topics.ts";

/**
 * The durable log between accepting an event and storing it: topics of partitions, whose records are numbered by offset.
 * It connects on first use, and `test/event-log/` states what it must do. Disposing of it closes `admin`; whoever creates a
 * producer or a consumer stops it.
 */
export interface EventLog extends AsyncDisposable {
  /** What messages call it. */
  readonly name: string;
  /** The {@link GroupMember.clientId} of its consumers. */
  readonly clientId: string;
  readonly topics: readonly [events: Topic, deadLetters: Topic];
  readonly admin: Admin;
  createProducer(options: ProducerOptions): Producer;
  createConsumer(options: ConsumerOptions): Consumer;
  /**
   * Creates or corrects `topics` as far as the settings allow, and logs what it changed; with `isVerbose`, also what it
   * found. Returns the warnings of {@link inspectTopics}. Safe to run again, and from several processes at once.
   *
   * @throws TopicMismatchError, TopicsMissingError or RequestRefusedError. After any other EventLogError, retry.
   */
  ensureTopics(log: Logger, options?: { readonly isVerbose: boolean }): Promise<readonly string[]>;
  /** Returns warnings for operators about `topics`, such as too few replicas, and logs the new ones. Changes nothing. */
  inspectTopics(log: Logger): Promise<readonly string[]>;
  /**
   * Creates those of some other topics that do not exist, and returns each one's partition count.
   *
   * @throws EventLogError. The caller should retry.
   */
  createMissingTopics(topics: readonly TopicLayout[]): Promise<ReadonlyMap<string, number>>;
  /**
   * Deletes the records of `topics` that are older than their retention, but no events beyond the committed offsets of `group`.
   * Absent if the log deletes records by itself. Safe to run from several processes at once.
   */
  readonly applyRetention?: (group: string, signal: AbortSignal) => Promise<void>;
}

/** What the database knows about an events topic that its workers have read. */
export interface UsedLog {
  /** Whether the partition with this {@link LogRange.topicId} is not the one that they read. */
  readonly isReplacedBy: (partition: number, topicId: string | undefined) => boolean;
}

export type { RecordHeader };

/** A header to write. A string value is encoded as UTF-8 directly into the batch, which saves an allocation. */
export type OutgoingHeader = readonly [name: string, value: Uint8Array | string | null];

/** The fields shared by outgoing and received records. */
export interface RecordContent {
  readonly key: Uint8Array | null;
  /** null is a tombstone, and differs from an empty value. */
  readonly value: Uint8Array | null;
  readonly headers: readonly OutgoingHeader[];
  /** Milliseconds since 1970. */
  readonly timestamp: number;
}

/** A record to publish. Weir chooses the partition (lib/core/partition-key.ts), never the client library. */
export interface OutgoingRecord extends RecordContent {
  readonly topic: string;
  readonly partition: number;
  /** The span of the request that brought the record, if the record has another trace context. It is not written. */
  readonly requestSpan?: TraceContext;
  /** It comes from an outbox in Weir's own database, which publishes it again if a failover loses it. It is not written. */
  readonly isFromOwnDatabase?: boolean;
}

/** A record as read from the log. */
export interface ReceivedRecord extends RecordContent, LogPosition {
  /** A client may decode these on every access, so read them once. */
  readonly headers: readonly RecordHeader[];
  /** Its size in bytes, if the client knows that without decoding the headers. */
  readonly encodedSize?: number;
}

/** The outcome of publishing a record. */
export type PublishResult =
  | { readonly outcome: "acknowledged"; readonly position: LogPosition }
  | PublishRejection
  /** Sent but not acknowledged, so it may be in the log. Deduplication makes a retry safe. */
  | { readonly outcome: "unknown"; readonly detail: string };

/**
 * The record was definitely not published. `QUEUE_FULL` and `BROKER_AWAY` (the log is unreachable) are transient.
 * `CLOSED` and `CANCELLED` come from this process. The other causes persist until something changes; `REJECTED` means the
 * log does not accept this record or this client.
 */
export interface PublishRejection {
  readonly outcome: "refused";
  readonly cause:
    | "QUEUE_FULL"
    | "BROKER_AWAY"
    | "TOPIC_MISSING"
    | "TOO_LARGE"
    | "REJECTED"
    | "CLOSED"
    | "CANCELLED";
  /** Whether this record itself is the problem. Always true for `TOO_LARGE`, sometimes for `REJECTED`. */
  readonly isRecordSpecific: boolean;
  readonly detail: string;
}

/** Options for a producer. Durations are in milliseconds and sizes in bytes. */
export interface ProducerOptions {
  /** The topics to publish to. One cannot block another. */
  readonly topics: readonly Pick<TopicLayout, "name" | "maxMessageBytes">[];
  readonly telemetry: Pick<Telemetry, "count" | "record" | "observe">;
  /** The maximum number of records queued or in flight. Default 8,192. */
  readonly queueRecords?: number;
  /** Their maximum total size. Default 64 MiB. */
  readonly queueBytes?: number;
  /** The time limit from queueing a record to its result. Default 10 s. */
  readonly publishTimeoutMs?: number;
  /** The batch compression codec, if the log compresses. Default "none". */
  readonly compression?: ProducerConfig["compression"];
}

/** Publishes records in order per partition. An acknowledged record is durable, and is in the log once. */
export interface Producer extends AsyncDisposable {
  /**
   * Publishes one record, batched with concurrent ones. Never rejects. Aborting the signal ends the wait but cannot
   * recall the record: the outcome is "unknown" if it was already sent and "refused" if it was still queued.
   */
  publish(record: OutgoingRecord, signal?: AbortSignal): Promise<PublishResult>;
  /**
   * Like `publish`, but returns the rejection synchronously, without counting it in metrics, if the record cannot be
   * queued. This lets a caller hold back later records with the same key, or call `waitForCapacity`.
   */
  offer(record: OutgoingRecord, signal?: AbortSignal): Promise<PublishResult> | PublishRejection;
  /** Resolves when the next record leaves the queue, so a QUEUE_FULL record can be offered again. Never rejects. */
  waitForCapacity(): Promise<void>;
  /** Resolves once it is connected, however long that takes. Never rejects. */
  readonly ready: Promise<void>;
  /**
   * Why the producer cannot publish right now, or undefined if it can. Also set for up to 30 s after the log rejects
   * a record for a reason that applies to all records.
   */
  readonly unhealthyReason: string | undefined;
  /** Records and bytes waiting or in flight. */
  readonly queued: { readonly records: number; readonly bytes: number };
  /** Stops accepting records, waits up to the deadline (milliseconds) for queued ones, then fails the rest. */
  close(deadlineMs: number): Promise<void>;
}

/** A partition of a topic. */
export interface TopicPartition {
  readonly topic: string;
  readonly partition: number;
}

/** The callbacks that process consumed records. Calls for one partition never overlap. */
export interface ConsumerHandler {
  /**
   * Called when a partition is assigned, and again after a failure. Claims the partition in the database, which fences
   * the previous owner, and returns the offset to read from, between `log.start` and `log.end`. If it throws or the
   * offset is out of range, the partition stays unread and the call is retried with backoff; see
   * `Consumer.unhealthyReason`.
   */
  assigned(partition: TopicPartition, log: LogRange): Promise<bigint>;
  /**
   * Processes the next records of a partition, in order and with no gaps other than the log's own. Resolve only when
   * the effects are durable, because the offset is committed next.
   *
   * If it throws, the partition backs off (1–30 s with jitter) and resumes from the offset that `assigned` returns, so
   * the records are redelivered. Other partitions continue. When the signal is aborted, finish or give up promptly.
   *
   * @param compacted the gaps before and between the records that are {@link FetchedRecords.compacted}.
   */
  records(
    partition: TopicPartition,
    records: readonly ReceivedRecord[],
    signal: AbortSignal,
    compacted?: readonly OffsetRange[],
  ): Promise<void>;
  /**
   * Called when there are no records to deliver before this offset, because the log has a gap, for example after
   * compaction. As with `records`, resolve only when the progress is durable, because the offset is committed next.
   */
  skipped(partition: TopicPartition, nextOffset: bigint, compacted?: readonly OffsetRange[]): Promise<void>;
  /**
   * Called before `records` or `skipped` if nothing was fetched for a while. The client reconnects by itself, so it may have
   * continued at the same offset of a log that was restored meanwhile. If it throws, the partition backs off as for `records`.
   */
  readonly resumed?: (partition: TopicPartition) => Promise<void>;
  /** Called when the partition is revoked and no call for it is running. `assigned` is called if it comes back. */
  revoked(partition: TopicPartition): void;
}

/** A partition's offsets at the time it is assigned. */
export interface LogRange {
  /** The log start offset. */
  readonly start: bigint;
  /** The log end offset: one past the last record. */
  readonly end: bigint;
  /** The last stable offset. It is less than `end` while an open transaction blocks the records after its first one. */
  readonly stable: bigint;
  /** The group's committed offset, if any. */
  readonly committed: bigint | undefined;
  /** An id that changes if the topic is recreated. Undefined if the log has none. */
  readonly topicId: string | undefined;
  /** The epoch of the Kafka leader that reported `end`. Each election raises it. Undefined if the client cannot see it. */
  readonly leaderEpoch?: number | undefined;
}

/** The result of {@link Admin.confirmEnd}. */
export interface ConfirmedEnd extends Pick<LogRange, "end" | "leaderEpoch"> {
  /** The offset at which the leader after the given epoch began to write. Undefined if there was none, or the log cannot say. */
  readonly epochEnd?: bigint | undefined;
  /** The newest epoch, up to the given one, that the log still has. A lower one means that it has no record of the given one. */
  readonly keptEpoch?: number | undefined;
  /** The epoch of the log's last record, and the offset at which that epoch begins. Undefined if the log cannot say. */
  readonly written?: { readonly epoch: number; readonly from: bigint } | undefined;
}

/** Options for a consumer. Durations are in milliseconds. */
export interface ConsumerOptions {
  readonly group: string;
  readonly topic: Pick<TopicLayout, "name" | "maxMessageBytes">;
  readonly handler: ConsumerHandler;
  /** The maximum number of records per handler call. Default 500. */
  readonly batchRecords?: number;
  /**
   * How long to wait for a full batch while the log has more records. There is no wait at the end of the log. Default
   * 250.
   */
  readonly batchWaitMs?: number;
  /** How long shutdown waits for running handlers before aborting them. Default 10 s. */
  readonly drainMs?: number;
  /**
   * How long the member may be unresponsive, or a partition may go unfetched despite lag, before the member is
   * replaced. An expired session is detected sooner. Default 60 s.
   */
  readonly stuckMs?: number;
}

/** A member of a consumer group. It rejoins when the topic gains partitions, so that they are assigned. */
export interface Consumer {
  /**
   * Consumes until the signal is aborted, then drains, commits, leaves the group and resolves. Keeps retrying through
   * an unavailable log, a missing topic and failed logins (see `unhealthyReason`). Call it once.
   */
  run(signal: AbortSignal): Promise<void>;
  /** Cuts draining short: aborts the running handlers now. Call it only after the signal of `run` was aborted. */
  abortHandlers(): void;
  /**
   * Discards what is buffered for a partition once its running handler call ends, and continues from the offset that
   * `assigned` then returns. Does nothing if the partition is not assigned.
   */
  reopen(partition: number): void;
  /** Why records are not being consumed right now, or undefined if they are. */
  readonly unhealthyReason: string | undefined;
  /** Whether it is a member of the group, even one with no partitions. */
  readonly isJoined: boolean;
  /** What this member owns now. */
  readonly assignment: readonly TopicPartition[];
  /** The most recent member id, as listed by `Admin.groupMembers`. Undefined before the first join. */
  readonly memberId: string | undefined;
}

/**
 * Requests about topics, groups and single records. Each completes within a time limit or rejects with an EventLogError. That
 * is a RequestRefusedError if the login lacks a permission, and has a ThrottledError as its cause if a read exceeds a quota.
 */
export interface Admin {
  /**
   * Returns the offset range of every partition of a topic. A Kafka broker that has not learnt of its replacement may answer,
   * so a low end does not prove that the log went backwards.
   */
  logRanges(topic: string): Promise<ReadonlyMap<number, Omit<LogRange, "committed">>>;
  /**
   * Returns a partition's end according to a leader that other brokers recognise, and rejects if there is no such leader.
   * With an earlier leader's `epoch`, it also finds out how much of that leader's log was kept.
   */
  confirmEnd(partition: TopicPartition, epoch?: number): Promise<ConfirmedEnd>;
  /** The offsets that a group has committed; a partition without one is absent. */
  committedOffsets(group: string, topic: string): Promise<ReadonlyMap<number, bigint>>;
  /** Returns a group's current members. Empty if the group does not exist. */
  groupMembers(group: string): Promise<readonly GroupMember[]>;
  /**
   * Sets the committed offsets of an empty group and verifies them by reading them back. Other partitions keep their
   * offsets. Returns false and changes nothing if the group has members.
   */
  moveOffsets(group: string, topic: string, offsets: ReadonlyMap<number, bigint>): Promise<boolean>;
  /**
   * Returns the offset of the first record with a timestamp at or after the given one (milliseconds since 1970), if
   * any.
   */
  offsetAt(partition: TopicPartition, timestamp: number): Promise<bigint | undefined>;
  /** Whether a topic exists. Rejects if the log does not respond. */
  hasTopic(name: string): Promise<boolean>;
  /** The number of partitions of a topic. Rejects if it does not exist. */
  partitionCount(topic: string): Promise<number>;
  /**
   * Whether compaction is turned on for a topic right now. Undefined if the topic does not exist, or if this login may not
   * read its settings.
   */
  isCompacted(topic: string): Promise<boolean | undefined>;
  /**
   * Returns how long a record may stay in a topic, in milliseconds: the longer of its actual and its configured retention.
   * Infinity if it is unlimited.
   */
  longestRetention(topic: Pick<Topic, "name" | "retentionMs" | "skippedRetentionMs">): Promise<number>;
  /**
   * Returns the record at an offset, or undefined if there is none. Fetches the record's whole batch. Rejects if an
   * open transaction blocks the record.
   */
  readAt(partition: TopicPartition, offset: bigint): Promise<ReceivedRecord | undefined>;
  /**
   * Returns the first record with the key, scanning from timestamp `since` (milliseconds since 1970). Gives up and
   * returns undefined after about `maxRecords` records or half the time limit.
   */
  findByKey(
    partition: TopicPartition,
    key: Uint8Array,
    range: { readonly since: number; readonly maxRecords: number },
  ): Promise<ReceivedRecord | undefined>;
  /**
   * Fetches once from an offset: up to `maxBytes`, but at least one record batch. Returns undefined if there is nothing
   * to read or the offset is out of range. With `confirmLeader`, it checks the leader as `confirmEnd` does.
   */
  readFrom(
    partition: TopicPartition,
    offset: bigint,
    maxBytes: number,
    options?: { readonly confirmLeader: boolean },
  ): Promise<FetchedRecords | undefined>;
  /**
   * The readiness check, limited to 2 s. Returns undefined if the log responds and every partition accepts writes.
   * Otherwise returns the reason.
   */
  probe(topics: readonly string[]): Promise<string | undefined>;
}

/** A consumer group member, as reported by the log. */
export interface GroupMember {
  /** Assigned on each join. */
  readonly id: string;
  /** Chosen by the client. */
  readonly clientId: string;
  /** Where it connects from. */
  readonly host: string;
}

/** The result of one fetch. */
export interface FetchedRecords {
  /** Empty if the fetch covered only a gap in the log. */
  readonly records: readonly ReceivedRecord[];
  /** The offset to read from next. */
  readonly next: bigint;
  /** The fetched offsets whose records compaction has removed. Transaction markers and aborted records are not among them. */
  readonly compacted?: readonly OffsetRange[];
}
