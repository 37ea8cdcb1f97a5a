import { type Base, type Connection, FetchIsolationLevels, UnsupportedApiError } from "@platformatic/kafka";
import type { listOffsetsV9, metadataV12, offsetForLeaderEpochV4 } from "@platformatic/kafka/apis";

import { type Leadership, TopicMissingError } from "../adapter.ts";
import { isRefusal, KafkaError } from "../errors.ts";
import { type ConfirmedEnd, type TopicPartition } from "../../log.ts";
import { isProtocolError } from "./errors.ts";
import { describeTopic, getApi } from "./library.ts";

/** The replica id of a client, and the ListOffsets timestamp for the end of the log (Kafka protocol guide). */
const CLIENT = -1;
const END = -1n;

/** Implements `AdminSession.leadership`. */
export async function readLeadership(
  client: Base,
  { topic, partition }: TopicPartition,
  brokerId?: number,
): Promise<Leadership> {
  if (brokerId === undefined) {
    const { cluster, topic: described } = await describeTopic(client, topic, true);
    const found = described.partitions[partition];
    if (found === undefined) throw new TopicMissingError(topic, partition);
    const { leader, leaderEpoch, replicas } = found;
    return { leader, leaderEpoch, replicas, liveBrokers: [...cluster.brokers.keys()] };
  }
  const metadata = await getApi<typeof metadataV12.api>(client, "Metadata");
  const { brokers, topics } = await metadata.async(
    await connect(client, topic, brokerId),
    [topic],
    false,
    false,
  );
  const found = topics[0]?.partitions.find((each) => each.partitionIndex === partition);
  if (found === undefined) throw new TopicMissingError(topic, partition);
  const { leaderId: leader, leaderEpoch, replicaNodes: replicas } = found;
  return { leader, leaderEpoch, replicas, liveBrokers: brokers.map(({ nodeId }) => nodeId) };
}

/** Implements `AdminSession.endAt`. A broker refuses these requests unless it leads in exactly `currentLeaderEpoch`. */
export async function readEnd(
  client: Base,
  { topic: name, partition: partitionIndex }: TopicPartition,
  { leader, leaderEpoch: currentLeaderEpoch = -1 }: Leadership,
  epoch?: number,
): Promise<ConfirmedEnd> {
  const connection = await connect(client, name, leader);
  const listOffsets = await getApi<typeof listOffsetsV9.api>(client, "ListOffsets");
  const listed = await listOffsets.async(connection, CLIENT, FetchIsolationLevels.READ_UNCOMMITTED, [
    { name, partitions: [{ partitionIndex, currentLeaderEpoch, timestamp: END }] },
  ]);
  const { offset: end, ...found } = listed.topics[0]!.partitions[0]!;
  const leaderEpoch = epochOf(found);
  if (epoch === undefined || leaderEpoch === undefined) return { end, leaderEpoch };
  try {
    const offsetForEpoch = await getApi<typeof offsetForLeaderEpochV4.api>(client, "OffsetForLeaderEpoch");
    const endOf = async (asked: number): Promise<EpochEnd | undefined> => {
      const partitions = [{ partitionIndex, currentLeaderEpoch, leaderEpoch: asked }];
      const { topics } = await offsetForEpoch.async(connection, CLIENT, [{ name, partitions }]);
      return topics[0]!.partitions.find(({ endOffset }) => endOffset >= 0n);
    };
    // A restored broker can return to an epoch that it had before, or to a lower one.
    const kept = leaderEpoch > epoch ? await endOf(epoch) : undefined;
    const written = await findWritten(endOf, leaderEpoch, end);
    return { end, leaderEpoch, epochEnd: kept?.endOffset, keptEpoch: kept && epochOf(kept), written };
  } catch (error) {
    // Some services that speak Kafka's protocol lack this request. The end alone still shows a log that stays short.
    if (
      error instanceof UnsupportedApiError ||
      isProtocolError(error, "UNSUPPORTED_VERSION") ||
      isRefusal(error)
    )
      return { end, leaderEpoch };
    throw error;
  }
}

/** An answer to OffsetForLeaderEpoch: the newest epoch in the log up to the requested one, and where the next one begins. */
interface EpochEnd {
  readonly leaderEpoch: number;
  readonly endOffset: bigint;
}

/** Kafka drops an epoch without records when the next one begins, so the last record is in one of the last two epochs. */
async function findWritten(
  endOf: (epoch: number) => Promise<EpochEnd | undefined>,
  epoch: number,
  end: bigint,
): Promise<ConfirmedEnd["written"]> {
  for (let tries = 0; tries < 2 && epoch > 0; tries += 1) {
    const previous = await endOf(epoch - 1);
    if (previous === undefined) break;
    if (previous.endOffset < end) return { epoch, from: previous.endOffset };
    epoch = previous.leaderEpoch;
  }
  return undefined;
}

/** The leader epoch in an answer, or undefined if the broker has given none. */
export function epochOf({ leaderEpoch }: { readonly leaderEpoch: number }): number | undefined {
  return leaderEpoch >= 0 ? leaderEpoch : undefined;
}

async function connect(client: Base, topic: string, brokerId: number): Promise<Connection> {
  const broker = (await describeTopic(client, topic, false)).cluster.brokers.get(brokerId);
  if (broker === undefined) throw new KafkaError(`broker ${brokerId} is not in the cluster`);
  return client.connections.get(broker);
}
