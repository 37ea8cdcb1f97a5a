import type { Message, Producer } from "kafkajs";

import {
  type Compression,
  type ProduceSession,
  type ProduceSessionOptions,
  TopicMissingError,
} from "../adapter.ts";
import { rootCause } from "../../errors.ts";
import { type OutgoingRecord } from "../../log.ts";
import { type Client, createClient } from "./client.ts";
import { protocolError } from "./errors.ts";
import { kafkajs } from "./library.ts";

/** With the default of five minutes, the first batch after a quiet time could go to a broker that hung long ago. */
const METADATA_MAX_AGE_MS = 5_000;

/** Counts how many times kafkajs sends the current batch. */
interface SendState {
  /** kafkajs passes this message to the partitioner once per attempt. */
  firstMessage: Message | undefined;
  attempts: number;
}

/** Opens a produce session backed by a kafkajs producer. */
export function openProduceSession(options: ProduceSessionOptions): ProduceSession {
  const { connection, topic, compression, log } = options;
  // The topic queue handles retries, because it knows what is safe to resend and reports the failure.
  const client = createClient(connection, 1, log);
  const sending: SendState = { firstMessage: undefined, attempts: 0 };
  const producer = createProducer(client, sending);
  return {
    // This includes InitProducerId. Without it kafkajs would still send, but not idempotently.
    connect: () => producer.connect(),
    get produceRequests() {
      return client.produceRequests;
    },
    async send(records) {
      const messages = records.map(toMessage);
      sending.firstMessage = messages[0];
      sending.attempts = 0;
      try {
        const responses = await producer.sendBatch({
          acks: -1,
          timeout: connection.requestTimeoutMs,
          compression: COMPRESSION[compression],
          topicMessages: [{ topic, messages }],
        });
        return {
          partitions: responses.map(({ partition, errorCode, baseOffset }) => ({
            partition,
            errorCode,
            baseOffset: BigInt(baseOffset ?? -1),
          })),
          wasRetried: sending.attempts > 1,
        };
      } catch (error) {
        const cause = rootCause(error);
        if (cause instanceof TopicMissingError) throw cause;
        if (protocolError(error) === "UNKNOWN_TOPIC_OR_PARTITION") throw new TopicMissingError(topic);
        throw error;
      }
    },
    destroy: () => client.destroy(),
  };
}

const COMPRESSION: Readonly<Record<Compression, number>> = {
  none: kafkajs.CompressionTypes.None,
  gzip: kafkajs.CompressionTypes.GZIP,
  zstd: kafkajs.CompressionTypes.ZSTD,
};

function createProducer({ kafka }: Client, sending: SendState): Producer {
  return kafka.producer({
    idempotent: true,
    allowAutoTopicCreation: false,
    metadataMaxAge: METADATA_MAX_AGE_MS,
    retry: { retries: 2, initialRetryTime: 100, maxRetryTime: 500 },
    createPartitioner:
      () =>
      ({ topic, message, partitionMetadata }) => {
        const partition = message.partition!;
        if (!partitionMetadata.some(({ partitionId }) => partitionId === partition)) {
          throw new TopicMissingError(topic, partition);
        }
        if (message === sending.firstMessage) sending.attempts += 1;
        return partition;
      },
  });
}

function toMessage({ partition, key, value, headers, timestamp }: OutgoingRecord): Message {
  // library.ts patches kafkajs to accept any Uint8Array, and headers as a list.
  const parts = { key, value, headers } as unknown as Pick<Message, "key" | "value" | "headers">;
  return { ...parts, partition, timestamp: String(timestamp) };
}
