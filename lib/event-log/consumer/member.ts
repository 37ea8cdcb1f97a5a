import { type Logger } from "#runtime/log.ts";

import { type Admin } from "../log.ts";
import { type Topic } from "../topics.ts";
import { type Fetched } from "./partition-reader.ts";

/** The part of a consumer that each event log implements. */
export interface ConsumerBackend {
  openMember(options: MembershipOptions): Member;
  openAdmin(): ConsumerAdmin;
  /** Topics never gain partitions, so a consumer need not watch for that. */
  readonly hasFixedPartitions?: boolean;
}

/** The requests that a consumer makes outside its membership. */
export type ConsumerAdmin = Pick<Admin, "logRanges" | "committedOffsets" | "partitionCount"> &
  AsyncDisposable;

/** What a consumer asks of a membership, and how it is told what happens. */
export interface MembershipOptions {
  readonly group: string;
  readonly topic: Pick<Topic, "name" | "maxMessageBytes">;
  readonly log: Logger;
  /** How long the client may be unresponsive before the membership fails, in milliseconds. */
  readonly stuckMs: number;
  /**
   * Called with the complete new assignment and the member id. A partition is not fetched until `seek`
   * and `resume` are called for it.
   */
  readonly onAssigned: (partitions: readonly number[], memberId: string) => void;
  /** Called when the member loses all its partitions. */
  readonly onLost: () => void;
  /** Called with each fetch result. Return true to advance the fetch position past it. */
  readonly onFetched: (partition: number, fetched: Fetched) => boolean;
}

/** One membership of a consumer group. Disposing leaves the group. */
export interface Member extends AsyncDisposable {
  /**
   * Joins the group and consumes. Resolves, without leaving the group, when the signal is aborted. Rejects if the
   * membership fails.
   */
  consume(signal: AbortSignal): Promise<void>;
  seek(partition: number, offset: bigint): void;
  pause(partition: number): void;
  resume(partition: number): void;
  /** Commits offsets of partitions that have been fetched. */
  commit(offsets: ReadonlyMap<number, bigint>): Promise<void>;
}
