import {
  type API,
  type Base,
  type ClusterTopicMetadata,
  type Connection,
  createAPI,
  type Reader,
} from "@platformatic/kafka";
import { fetchV12, fetchV13, fetchV14, fetchV15, fetchV16, fetchV17 } from "@platformatic/kafka/apis";

import { type AbortedTransaction } from "../aborted-transactions.ts";
import { KafkaError } from "../errors.ts";
import { getApi, topicIdOf } from "./library.ts";

/** One partition of a Fetch response. */
export interface FetchedPartition {
  readonly partition: number;
  readonly errorCode: number;
  readonly highWatermark: bigint;
  readonly abortedTransactions: readonly AbortedTransaction[];
  /** The record batches, not yet decoded. */
  readonly bytes: Buffer;
}

/** A Fetch response for one topic. */
export interface FetchResponse {
  /** How long the broker ignores this connection, because the client has reached a quota. Kafka then sends no partitions. */
  readonly throttleMs: number;
  readonly errorCode: number;
  readonly partitions: readonly FetchedPartition[];
}

/** The versions of the Fetch API that share one response format, with the library's requests and our parser. */
const FETCH: readonly FetchApi[] = [fetchV17, fetchV16, fetchV15, fetchV14, fetchV13, fetchV12].map(
  ({ api, createRequest }) =>
    createAPI<Parameters<typeof fetchV17.createRequest>, FetchResponse>(
      api.key,
      api.version,
      createRequest,
      parseResponse,
    ),
);

/** A version of the Fetch API. */
export type FetchApi = API<Parameters<typeof fetchV17.createRequest>, FetchResponse>;

/** Returns the newest Fetch API that the brokers support. */
export async function getFetchApi(client: Base): Promise<FetchApi> {
  const { version } = await getApi<typeof fetchV17.api>(client, "Fetch");
  const chosen = FETCH.find((each) => each.version === version);
  if (chosen !== undefined) return chosen;
  throw new KafkaError(
    `the broker supports Fetch API version ${version}, but 12 or later is required. Upgrade Kafka or set WEIR_KAFKA_CLIENT=kafkajs`,
  );
}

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
const FETCH_BY_NAME = FETCH.find(({ version }) => version < TOPIC_IDS)!;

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
  newest: FetchApi,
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
  // With an `inter.broker.protocol.version` below 2.8, a broker advertises the newer versions although no topic has an id.
  const api = topicIdOf(described) === undefined ? FETCH_BY_NAME : newest;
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
}

/** Kafka protocol guide, Fetch, versions 12 to 17. The library's parser would also decode the records. */
function parseResponse(_correlationId: number, _key: number, version: number, reader: Reader): FetchResponse {
  const [throttleMs, errorCode] = [reader.readInt32(), reader.readInt16()];
  // Skips the session id.
  const topics = reader.skip(4).readArray(() => {
    if (version >= TOPIC_IDS) reader.readUUID();
    else reader.readString();
    return reader.readArray(readPartition);
  });
  return { throttleMs, errorCode, partitions: topics.flat() };
}

function readPartition(reader: Reader): FetchedPartition {
  const [partition, errorCode, highWatermark] = [reader.readInt32(), reader.readInt16(), reader.readInt64()];
  // Skips the last stable offset and the log start offset.
  const abortedTransactions = reader
    .skip(16)
    .readNullableArray(() => ({ producerId: reader.readInt64(), firstOffset: reader.readInt64() }));
  // Skips the preferred read replica.
  const bytes = reader.skip(4).readNullableBytes() ?? Buffer.alloc(0);
  return { partition, errorCode, highWatermark, abortedTransactions: abortedTransactions ?? [], bytes };
}
