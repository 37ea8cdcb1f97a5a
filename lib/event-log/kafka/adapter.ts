import { type Logger } from "#runtime/log.ts";

import { type ConnectionOptions } from "./connection.ts";
import { type Member, type MembershipOptions } from "../consumer/member.ts";
import { type Fetched } from "../consumer/partition-reader.ts";
import { type ConfirmedEnd, type OutgoingRecord, type TopicPartition } from "../log.ts";
import { type KafkaAdmin } from "./admin/kafka-admin.ts";

/** The part that each client library implements. All other Kafka code is shared between the libraries. */
export interface Adapter {
  openProduceSession(options: ProduceSessionOptions): ProduceSession;
  openMember(options: MemberOptions): Member;
  openAdminSession(options: AdminSessionOptions): AdminSession;
}

/** How record batches are compressed. */
export type Compression = "none" | "gzip" | "zstd";

/** Options for a produce session. */
export interface ProduceSessionOptions {
  readonly connection: ConnectionOptions;
  readonly topic: string;
  readonly compression: Compression;
  readonly log: Logger;
}

/**
 * An idempotent producer for one topic, with its own producer id and sequence numbers. Send one batch at a time. If
 * `send` rejects, resend exactly that batch before any other.
 */
export interface ProduceSession {
  /** Connects and obtains a producer id. Call it once, before sending. */
  connect(): Promise<void>;
  /**
   * The number of Produce requests written to a socket. A request that was never written was definitely not published.
   */
  readonly produceRequests: number;
  /**
   * Publishes records in order with acks=all and returns the result for each partition. Rejects if a broker does not
   * respond, and with a TopicMissingError if the topic or a partition does not exist.
   */
  send(records: readonly OutgoingRecord[]): Promise<ProduceResponse>;
  /** Closes all sockets and blocks new ones, so that operations still in progress cannot send anything. */
  destroy(): void;
}

/** The brokers' response to a batch. */
export interface ProduceResponse {
  /** May omit a partition. */
  readonly partitions: readonly PartitionResponse[];
  /** The batch was sent more than once, and the response describes only the last attempt. */
  readonly wasRetried: boolean;
}

/** The broker's response for one partition. */
export interface PartitionResponse {
  readonly partition: number;
  /** The Kafka protocol error code. 0 means the records were appended. */
  readonly errorCode: number;
  /** The offset of the first record, or negative if the broker no longer knows it. */
  readonly baseOffset: bigint;
}

/** The topic does not exist, or has fewer partitions than expected. */
export class TopicMissingError extends Error {
  override readonly name = "TopicMissingError";
  /** The missing partition, or undefined if the whole topic is missing. */
  readonly partition: number | undefined;

  constructor(topic: string, partition?: number) {
    super(
      partition === undefined
        ? `the brokers do not host topic ${topic}`
        : `${topic} has no partition ${partition}`,
    );
    this.partition = partition;
  }
}

/** Options for a consumer group member, and its brokers. */
export interface MemberOptions extends MembershipOptions {
  readonly connection: ConnectionOptions;
  /** The session timeout to ask for, in milliseconds. */
  readonly sessionMs: number;
  /** Called if the brokers do not allow that timeout. The membership fails with the returned error. */
  readonly onSessionRefused: () => Error;
}

/** The replica assignment of a topic, as broker ids. */
export interface TopicReplicas {
  readonly name: string;
  readonly partitions: readonly {
    /** Negative if there is no leader. */
    readonly leader: number;
    readonly replicas: readonly number[];
    /** The in-sync replicas. */
    readonly isr: readonly number[];
  }[];
}

/** Options for an admin session. */
export interface AdminSessionOptions {
  readonly connection: ConnectionOptions;
  readonly log: Logger;
}

/** One broker's view of who leads a partition. */
export interface Leadership {
  /** The leader's broker id, or -1 if there is none. */
  readonly leader: number;
  /** Undefined if the client cannot see epochs. */
  readonly leaderEpoch?: number | undefined;
  readonly replicas: readonly number[];
  /** The ids of all brokers that the controller counts as alive. */
  readonly liveBrokers: readonly number[];
}

/**
 * An admin's connections, opened on the first request. Requests have no overall deadline, so abandon them with
 * `destroy`.
 */
export interface AdminSession extends Omit<
  KafkaAdmin,
  | "probe"
  | "hasTopic"
  | "isCompacted"
  | "longestRetention"
  | "partitionCount"
  | "confirmEnd"
  | "readFrom"
  | "readAt"
  | "findByKey"
  | "moveOffsets"
  | typeof Symbol.asyncDispose
> {
  /**
   * Commits offsets without being a group member. Returns false if the group has members, because brokers accept such
   * commits only for empty groups.
   */
  commitOffsets(group: string, topic: string, offsets: ReadonlyMap<number, bigint>): Promise<boolean>;
  /**
   * Fetches once from an offset: whole record batches up to `maxBytes` in total, but at least one. Returns undefined if
   * there is nothing to read or the offset is out of range. With a broker's id, it asks no other broker.
   */
  readFrom(
    partition: TopicPartition,
    offset: bigint,
    maxBytes: number,
    brokerId?: number,
  ): Promise<Fetched | undefined>;
  /** Returns who leads a partition according to the broker with this id or, without an id, to any broker. */
  leadership(partition: TopicPartition, brokerId?: number): Promise<Leadership>;
  /** Answers `Admin.confirmEnd` from this leader alone. Rejects if it no longer leads. */
  endAt(partition: TopicPartition, leadership: Leadership, epoch?: number): Promise<ConfirmedEnd>;
  /** Returns the replicas of the topics. Rejects with a TopicMissingError if one does not exist. */
  describeReplicas(topics: readonly string[]): Promise<readonly TopicReplicas[]>;
  /** Whether the error is a connection failure rather than a broker response. The request may have been sent. */
  isConnectionError(error: unknown): boolean;
  destroy(): void;
}

/** Consumer group settings shared by all adapters. Times are in milliseconds. */
export const MEMBERSHIP = {
  /**
   * The partition assignor name. It is the kafkajs default, and every adapter uses the same name and encoding so that
   * one group can mix clients during a rolling switch.
   */
  assignor: "RoundRobinAssigner",
  /**
   * The time it takes to detect a dead member, unless the brokers demand another. It can be short because heartbeats
   * continue while handlers run.
   */
  sessionMs: 10_000,
  heartbeatMs: 2_000,
  /** How long a rebalance waits for members, which rejoin at their next heartbeat. */
  rebalanceMs: 30_000,
  /** How long a fetch waits for records. This also limits how long a resumed partition waits for its first fetch. */
  maxWaitMs: 500,
  fetchBytes: 16_777_216,
  /** How much of one partition a fetch returns, unless its first batch is larger. */
  partitionFetchBytes: 262_144,
  leaveMs: 5_000,
  /** How many times a request is retried, 0.1 to 1 s apart. */
  retries: 5,
} as const;

/** The error message for a group whose members use a different assignor. */
export function inconsistentGroup(group: string): string {
  return (
    `group ${group} has members that do not use ${MEMBERSHIP.assignor}, so they are not Weir workers. ` +
    "Stop them, or give the workers their own group (WEIR_PERSIST_GROUP)"
  );
}
