import { type Base } from "@platformatic/kafka";

import { MEMBERSHIP, type MemberOptions, TopicMissingError } from "../adapter.ts";
import { KafkaError } from "../errors.ts";
import { nextFetchBytes } from "../fetch-size.ts";
import { backoff, pause } from "../../waiting.ts";
import { clientOptions, openPool, shuffled } from "./client.ts";
import {
  type FetchApi,
  fetchFrom,
  type FetchResponse,
  getFetchApi,
  OFFSET_OUT_OF_RANGE,
  TRANSIENT_ERRORS,
} from "./fetch.ts";
import { toFetched } from "./fetched.ts";
import { type Described, describeTopic, topicIdOf } from "./library.ts";

/** Options for a fetcher. */
export interface FetcherOptions extends Pick<MemberOptions, "connection" | "topic" | "onFetched"> {
  /** Provides cluster metadata. */
  readonly client: Base;
  /** Called when fetching fails permanently. */
  readonly onFailed: (error: unknown) => void;
}

/** Fetches partitions from their leaders, tracking an offset for each. */
export interface Fetcher {
  /** Replaces the assignment. All partitions start paused. */
  assign(partitions: readonly number[]): void;
  seek(partition: number, offset: bigint): void;
  pause(partition: number): void;
  resume(partition: number): void;
  destroy(): void;
}

const SHORT_WAIT_MS = 10;

interface FetchState {
  offset: bigint;
  isPaused: boolean;
}

/**
 * Creates a fetcher on the library's Fetch API. The library's message stream is unsuitable: it stops entirely
 * if one partition fails, and cannot pause a single partition.
 */
export function createFetcher(options: FetcherOptions): Fetcher {
  const { client, topic, connection, onFetched, onFailed } = options;
  const requestTimeoutMs = connection.requestTimeoutMs + MEMBERSHIP.maxWaitMs;
  const pool = openPool(clientOptions({ ...connection, requestTimeoutMs }, 0));
  const ended = new AbortController();
  let states = new Map<number, FetchState>();
  /** The brokers with a fetch in flight. Contains undefined while a metadata lookup is in flight. */
  const busy = new Set<number | undefined>();
  /** By broker: the size limit of its next fetch. */
  const limits = new Map<number, number>();
  /** When a partition was last paused, by `performance.now()`. */
  let pausedAt = -Infinity;
  let isStale = false;
  let failures = 0;
  /** Detects a topic that was recreated under the same name. */
  let topicId: string | undefined;

  function wanted(): number[] {
    return [...states].filter(([, state]) => !state.isPaused).map(([partition]) => partition);
  }

  /** Ensures that a fetch is in flight to the leader of every unpaused partition. */
  async function pump(): Promise<void> {
    if (busy.has(undefined) || wanted().length === 0 || ended.signal.aborted) return;
    busy.add(undefined);
    try {
      const described = await describeTopic(client, topic.name, isStale);
      isStale = false;
      const found = topicIdOf(described.topic);
      if (topicId !== undefined && found !== topicId)
        return onFailed(new KafkaError(`topic ${topic.name} was recreated, so its old offsets are invalid`));
      topicId = found;
      const fetchApi = await getFetchApi(client);
      const leaders = Map.groupBy(
        wanted(),
        (partition) => described.topic.partitions[partition]?.leader ?? -1,
      );
      for (const [leader, partitions] of leaders) {
        if (!busy.has(leader)) void fetchFromLeader(fetchApi, described, leader, partitions);
      }
      busy.delete(undefined);
    } catch (error) {
      await retryLater(error);
      busy.delete(undefined);
      void pump();
    }
  }

  async function fetchFromLeader(
    fetchApi: FetchApi,
    described: Described,
    leader: number,
    partitions: readonly number[],
  ): Promise<void> {
    busy.add(leader);
    try {
      const broker = described.cluster.brokers.get(leader);
      if (broker === undefined) throw new Error(`a partition of ${topic.name} has no leader`);
      // The broker exceeds the partition limit only for the first partition with records, so each must get that chance.
      const requested = new Map(shuffled(partitions).map((each) => [each, states.get(each)!.offset]));
      const maxBytes = limits.get(leader) ?? MEMBERSHIP.fetchBytes;
      // A partition that is paused for its buffer resumes shortly, and must not wait for a long poll of the others.
      const isResumeDue = performance.now() - pausedAt < MEMBERSHIP.maxWaitMs;
      const response = await fetchFrom(fetchApi, await pool.get(broker), described.topic, {
        topic: topic.name,
        offsets: requested,
        maxWaitMs: isResumeDue ? SHORT_WAIT_MS : MEMBERSHIP.maxWaitMs,
        maxBytes,
        partitionMaxBytes: MEMBERSHIP.partitionFetchBytes,
      });
      limits.set(leader, nextFetchBytes(maxBytes, response.throttleMs));
      if (!ended.signal.aborted) await deliver(response, requested);
      // An earlier request would only wait at the broker, and could time out.
      if (response.throttleMs > 0) await pause(response.throttleMs, ended.signal);
    } catch (error) {
      await retryLater(error);
    } finally {
      busy.delete(leader);
      void pump();
    }
  }

  async function deliver(response: FetchResponse, requested: ReadonlyMap<number, bigint>): Promise<void> {
    if (response.errorCode !== 0)
      throw new KafkaError(`fetch failed with Kafka error code ${response.errorCode}`);
    let transientCode: number | undefined;
    for (const found of response.partitions) {
      const { partition, errorCode } = found;
      const from = requested.get(partition);
      const state = states.get(partition);
      // The partition was repositioned or revoked during the fetch.
      if (from === undefined || state === undefined || state.offset !== from) continue;
      if (TRANSIENT_ERRORS.has(errorCode)) transientCode = errorCode;
      else if (errorCode !== 0) return onFailed(fetchError(partition, from, errorCode));
      const fetched = toFetched({ topic: topic.name, partition }, from, found);
      if (fetched !== undefined && onFetched(partition, fetched)) state.offset = fetched.next;
    }
    if (transientCode !== undefined)
      throw new Error(`fetching a partition failed with Kafka error code ${transientCode}`);
    failures = 0;
  }

  function fetchError(partition: number, offset: bigint, errorCode: number): KafkaError {
    const where = `${topic.name} partition ${partition}, offset ${offset}`;
    return errorCode === OFFSET_OUT_OF_RANGE
      ? new KafkaError(`${where}: the offset is no longer in the log`)
      : new KafkaError(`${where}: fetch failed with Kafka error code ${errorCode}`);
  }

  /** Backs off before the next attempt, or fails after too many. */
  async function retryLater(error: unknown): Promise<void> {
    if (ended.signal.aborted) return;
    isStale = true;
    failures += 1;
    if (failures > MEMBERSHIP.retries || error instanceof TopicMissingError) onFailed(error);
    else await pause(backoff(failures, 100, 1_000), ended.signal);
  }

  return {
    assign(partitions) {
      states = new Map(partitions.map((partition) => [partition, { offset: 0n, isPaused: true }]));
    },
    seek(partition, offset) {
      const state = states.get(partition);
      if (state !== undefined) state.offset = offset;
    },
    pause(partition) {
      const state = states.get(partition);
      if (state !== undefined) state.isPaused = true;
      pausedAt = performance.now();
    },
    resume(partition) {
      const state = states.get(partition);
      if (state !== undefined) state.isPaused = false;
      void pump();
    },
    destroy() {
      ended.abort();
      pool.destroy();
    },
  };
}
