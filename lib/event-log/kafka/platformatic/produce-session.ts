import { setTimeout as sleep } from "node:timers/promises";

import { Base, type Broker, createAPI, ResponseError, Writer } from "@platformatic/kafka";
import { type initProducerIdV5, produceV10, produceV11, produceV9 } from "@platformatic/kafka/apis";

import {
  type PartitionResponse,
  type ProduceSession,
  type ProduceSessionOptions,
  TopicMissingError,
} from "../adapter.ts";
import { type OutgoingRecord } from "../../log.ts";
import { clientOptions, ownSockets, shuffled } from "./client.ts";
import { isProtocolError } from "./errors.ts";
import { connectToAny } from "./hedging.ts";
import { METADATA_RETRIES, type Described, describeTopic, getApi } from "./library.ts";
import { encodeRecordBatch } from "./record-batch.ts";

/** The Produce API versions that share one request format, adapted to take a pre-encoded request. */
const PRODUCE = [produceV11, produceV10, produceV9].map(({ api: { key, version }, parseResponse }) =>
  createAPI<[request: Writer], produceV11.ProduceResponse>(
    key,
    version,
    (request: Writer) => request,
    parseResponse,
  ),
);

/** Sequence numbers wrap around after the largest int32 (Kafka protocol guide, Record batch). */
const SEQUENCES = 2 ** 31;
const LOADING_MS = 100;
/** Required by InitProducerId, but unused without transactions. */
const TRANSACTION_TIMEOUT_MS = 60_000;

/**
 * Opens a produce session on the library's Produce API. The library's Producer is unsuitable: it picks another
 * partition if the requested one does not exist, changes producer id in the middle of a batch, and discards the results
 * of successful partitions if one fails.
 */
export function openProduceSession({
  connection,
  topic,
  compression,
}: ProduceSessionOptions): ProduceSession {
  const client = new Base(clientOptions(connection, METADATA_RETRIES));
  const sockets = ownSockets(client);
  /** The sequence number of the next record, by partition. */
  const sequences = new Map<number, number>();
  let produce: (typeof PRODUCE)[number];
  let id: { readonly producerId: bigint; readonly producerEpoch: number } | undefined;
  /** The partitions of the current batch that have already been appended. */
  const appended = new Map<number, PartitionResponse>();
  let isStale = false;

  async function connect(): Promise<void> {
    const { brokers } = await client.metadata({ topics: [], forceUpdate: true, retries: METADATA_RETRIES });
    produce = await chooseProduce();
    const initProducerId = await getApi<typeof initProducerIdV5.api>(client, "InitProducerId");
    const broker = await connectToAny(client.connections, shuffled(brokers.values()));
    while (id === undefined) {
      try {
        const { producerId, producerEpoch } = await initProducerId.async(
          broker,
          null,
          TRANSACTION_TIMEOUT_MS,
        );
        id = { producerId, producerEpoch };
      } catch (error) {
        // A broker that has just started returns this until it has allocated a block of producer ids.
        if (!isProtocolError(error, "COORDINATOR_LOAD_IN_PROGRESS")) throw error;
        await sleep(LOADING_MS);
      }
    }
  }

  async function chooseProduce(): Promise<typeof produce> {
    const { version } = await getApi<typeof produceV11.api>(client, "Produce");
    const chosen = PRODUCE.find((each) => each.version === version);
    if (chosen === undefined) {
      throw new Error(
        `the broker supports Produce API version ${version}, but 9 or later is required. Upgrade Kafka or set WEIR_KAFKA_CLIENT=kafkajs`,
      );
    }
    return chosen;
  }

  /**
   * Returns topic metadata that includes all these partitions. Refreshes the cache if one is missing or the last send
   * failed.
   */
  async function describe(partitions: readonly number[]): Promise<Described> {
    const missing = ({ topic: { partitions: known } }: Described): number | undefined =>
      partitions.find((partition) => known[partition] === undefined);
    let described = await describeTopic(client, topic, isStale);
    if (!isStale && missing(described) !== undefined) described = await describeTopic(client, topic, true);
    const partition = missing(described);
    if (partition !== undefined) throw new TopicMissingError(topic, partition);
    isStale = false;
    return described;
  }

  /** Sends one broker its part of the batch. */
  async function request(
    broker: Broker | undefined,
    batches: readonly (readonly [partition: number, records: readonly OutgoingRecord[]])[],
  ): Promise<readonly PartitionResponse[]> {
    if (broker === undefined) throw new Error(`a partition of ${topic} has no leader`);
    const encoded = await Promise.all(
      batches.map(async ([partition, records]): Promise<EncodedBatch> => {
        const state = { ...id!, sequence: sequences.get(partition) ?? 0 };
        return [partition, await encodeRecordBatch(records, state, compression)];
      }),
    );
    const to = await client.connections.get(broker);
    const response = await produce
      .async(to, produceRequest(topic, connection.requestTimeoutMs, encoded))
      .catch((error: unknown) => {
        // The library throws if any partition failed, but the response still holds the other partitions' results.
        if (error instanceof ResponseError)
          return (error as ResponseError & { response: produceV11.ProduceResponse }).response;
        throw error;
      });
    return response.responses.flatMap(({ partitionResponses }) =>
      partitionResponses.map(({ index, errorCode, baseOffset }) => ({
        partition: index,
        errorCode,
        baseOffset,
      })),
    );
  }

  return {
    connect,
    get produceRequests() {
      return sockets.produceRequests;
    },
    async send(records) {
      const batch = Map.groupBy(records, ({ partition }) => partition);
      const partitions = [...batch.keys()].filter((partition) => !appended.has(partition));
      const { cluster, topic: described } = await describe(partitions);
      const byLeader = Map.groupBy(partitions, (partition) => described.partitions[partition]!.leader);
      const outcomes = await Promise.allSettled(
        Array.from(byLeader, ([leader, led]) =>
          request(
            cluster.brokers.get(leader),
            led.map((partition) => [partition, batch.get(partition)!]),
          ),
        ),
      );
      const responses = outcomes.flatMap((outcome) => (outcome.status === "fulfilled" ? outcome.value : []));
      for (const response of responses)
        if (response.errorCode === 0) appended.set(response.partition, response);
      isStale = appended.size < batch.size;
      const failed = outcomes.find(({ status }) => status === "rejected");
      if (failed !== undefined) throw (failed as PromiseRejectedResult).reason;

      const rejected = responses.filter(({ errorCode }) => errorCode !== 0);
      const result = { partitions: [...appended.values(), ...rejected], wasRetried: false };
      for (const partition of appended.keys()) {
        const next = (sequences.get(partition) ?? 0) + batch.get(partition)!.length;
        sequences.set(partition, next % SEQUENCES);
      }
      appended.clear();
      return result;
    },
    destroy: () => sockets.destroy(),
  };
}

type EncodedBatch = readonly [partition: number, batch: Buffer];

/** A Produce request with acks=all (Kafka protocol guide, Produce, versions 9 to 11). */
function produceRequest(topic: string, timeoutMs: number, batches: EncodedBatch[]): Writer {
  return Writer.create()
    .appendString(null)
    .appendInt16(-1)
    .appendInt32(timeoutMs)
    .appendArray([topic], (writer) => {
      writer.appendString(topic).appendArray(batches, (partitions, [partition, batch]) => {
        partitions.appendInt32(partition).appendBytes(batch);
      });
    })
    .appendTaggedFields();
}
