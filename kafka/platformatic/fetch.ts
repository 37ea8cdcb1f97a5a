import {
  type ClusterTopicMetadata,
  type Connection,
  type fetchV17,
  ResponseError,
} from "@platformatic/kafka";

/** The library's Fetch API. */
export type FetchApi = typeof fetchV17.api;
/** A decoded Fetch response. */
export type FetchResponse = fetchV17.FetchResponse;

/** Partition errors that clear once the leader is known again (Kafka protocol guide, Error codes). */
export const TRANSIENT_ERRORS: ReadonlySet<number> = new Set([
  3, // UNKNOWN_TOPIC_OR_PARTITION
  5, // LEADER_NOT_AVAILABLE
  6, // NOT_LEADER_OR_FOLLOWER
  9, // REPLICA_NOT_AVAILABLE
  56, // KAFKA_STORAGE_ERROR
  74, // FENCED_LEADER_EPOCH
  75, // UNKNOWN_LEADER_EPOCH
  78, // OFFSET_NOT_AVAILABLE
  100, // UNKNOWN_TOPIC_ID
]);
/** The error code for an offset outside the partition's log. */
export const OFFSET_OUT_OF_RANGE = 1;

const READ_COMMITTED = 1;
const NO_SESSION = { id: 0, epoch: -1 };
/** The first version of Fetch that names a topic by its id. */
const TOPIC_IDS = 13;

/** What to fetch from one broker. */
export interface FetchRequest {
  readonly topic: string;
  /** By partition. */
  readonly offsets: ReadonlyMap<number, bigint>;
  /** How long the broker waits for records, in milliseconds. */
  readonly maxWaitMs: number;
  readonly maxBytes: number;
  /** The first record batch is returned whole even if it exceeds this. */
  readonly partitionMaxBytes: number;
}

/** Fetches committed records from the partitions' leader. Each partition has its own error code. */
export async function fetchFrom(
  api: FetchApi,
  connection: Connection,
  described: ClusterTopicMetadata,
  { topic, offsets, maxWaitMs, maxBytes, partitionMaxBytes }: FetchRequest,
): Promise<FetchResponse> {
  const partitions = Array.from(offsets, ([partition, fetchOffset]) => ({
    partition,
    fetchOffset,
    currentLeaderEpoch: described.partitions[partition]!.leaderEpoch,
    lastFetchedEpoch: -1,
    partitionMaxBytes,
  }));
  try {
    return await api.async(
      connection,
      maxWaitMs,
      1,
      maxBytes,
      READ_COMMITTED,
      NO_SESSION.id,
      NO_SESSION.epoch,
      [{ topicId: api.version >= TOPIC_IDS ? described.id : topic, partitions }],
      [],
      "",
    );
  } catch (error) {
    // The library throws if any partition failed, but the response still holds the other partitions' records.
    if (error instanceof ResponseError)
      return (error as ResponseError & { response: FetchResponse }).response;
    throw error;
  }
}
