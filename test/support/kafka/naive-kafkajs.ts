import { parentPort, workerData } from "node:worker_threads";

import kafkajs from "kafkajs";

// Publishes with plain kafkajs as its documentation recommends: idempotent, with one request in flight. It runs in a
// worker thread to get a copy of kafkajs without Weir's patches. Each message is a batch to send, and the reply is its
// outcome.

/** A batch for the thread to send. */
export interface NaiveRequest {
  readonly id: number;
  readonly records: readonly { readonly partition: number; readonly value: string }[];
}

/** The outcome of a batch. */
export interface NaiveResponse {
  readonly id: number;
  readonly isAcknowledged: boolean;
}

const { brokers, topic } = workerData as { readonly brokers: readonly string[]; readonly topic: string };
const kafka = new kafkajs.Kafka({
  brokers: [...brokers],
  logLevel: kafkajs.logLevel.NOTHING,
  requestTimeout: 5_000,
  retry: { retries: 30, initialRetryTime: 100, maxRetryTime: 500 },
});
const producer = kafka.producer({ idempotent: true, maxInFlightRequests: 1 });
await producer.connect();

function publish({ id, records }: NaiveRequest): void {
  producer.sendBatch({ acks: -1, topicMessages: [{ topic, messages: [...records] }] }).then(
    () => parentPort?.postMessage({ id, isAcknowledged: true } satisfies NaiveResponse),
    () => parentPort?.postMessage({ id, isAcknowledged: false } satisfies NaiveResponse),
  );
}

parentPort?.on("message", publish);
parentPort?.postMessage("connected");
