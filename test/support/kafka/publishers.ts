import { once } from "node:events";
import { Worker } from "node:worker_threads";

import { type KafkaClientName } from "#event-log/kafka/client.ts";
import { type PublishResult } from "#event-log/log.ts";

import { textRecord } from "../event-log/harness.ts";
import { type Broker, readAll } from "./broker.ts";
// Must be `import type`: an inline `type` would still run the worker module here.
import type { NaiveResponse, NaiveRequest } from "./naive-kafkajs.ts";

/** A published record and the outcome that its publisher reported. */
export interface Attempt {
  readonly partition: number;
  readonly value: string;
  outcome: PublishResult["outcome"] | undefined;
}

/** Weir's producer with either client, or plain kafkajs. */
export interface Publisher extends AsyncDisposable {
  /** Every record published so far, in order. */
  readonly attempts: readonly Attempt[];
  /** Publishes records together and resolves when every outcome is known. */
  publish(records: readonly (readonly [partition: number, value: string])[]): Promise<void>;
}

/** Weir's two clients, which lose nothing, and plain kafkajs, which does. */
export type PublisherName = KafkaClientName | "plain kafkajs";

/** Opens a publisher and waits until it is connected. */
export function openPublisher(name: PublisherName, broker: Broker, topic: string): Promise<Publisher> {
  return name === "plain kafkajs" ? openNaive(broker, topic) : openOurs(broker, topic);
}

async function openOurs({ client, connection, log, telemetry }: Broker, topic: string): Promise<Publisher> {
  const topics = [{ name: topic, maxMessageBytes: 1_048_576 }];
  const producer = client.createProducer({ connection, topics, log, telemetry, publishTimeoutMs: 30_000 });
  await producer.ready;
  const attempts: Attempt[] = [];
  return {
    attempts,
    async publish(records) {
      await Promise.all(
        records.map(async ([partition, value]) => {
          const each: Attempt = { partition, value, outcome: undefined };
          attempts.push(each);
          each.outcome = (await producer.publish(textRecord(topic, partition, value))).outcome;
        }),
      );
    },
    [Symbol.asyncDispose]: () => producer[Symbol.asyncDispose](),
  };
}

async function openNaive({ connection: { brokers } }: Broker, topic: string): Promise<Publisher> {
  const worker = new Worker(new URL("./naive-kafkajs.ts", import.meta.url), {
    workerData: { brokers, topic },
  });
  await once(worker, "message");
  const waiting = new Map<number, (isAcknowledged: boolean) => void>();
  worker.on("message", ({ id, isAcknowledged }: NaiveResponse) => waiting.get(id)?.(isAcknowledged));
  const attempts: Attempt[] = [];
  let requests = 0;
  return {
    attempts,
    async publish(pairs) {
      const records = pairs.map(([partition, value]): Attempt => ({ partition, value, outcome: undefined }));
      attempts.push(...records);
      const id = (requests += 1);
      const response = new Promise<boolean>((resolve) => waiting.set(id, resolve));
      worker.postMessage({ id, records } satisfies NaiveRequest);
      const outcome = (await response) ? "acknowledged" : "unknown";
      for (const record of records) record.outcome = outcome;
    },
    async [Symbol.asyncDispose]() {
      await worker.terminate();
    },
  };
}

/** How the reported outcomes compare with the log. */
export interface Verdict {
  /** Acknowledged but not in the log. */
  readonly lost: readonly string[];
  /** Reported as refused but in the log. */
  readonly published: readonly string[];
  /** In the log ahead of an earlier record of the same partition. */
  readonly overtaken: readonly string[];
  readonly acknowledged: number;
}

/**
 * Checks a publisher's outcomes against the log. Only the first copy of a duplicate counts, because consumers drop the
 * rest.
 */
export async function judge(broker: Broker, topic: string, { attempts }: Publisher): Promise<Verdict> {
  const log = await readAll(broker, topic);
  const at = ({ partition, value }: Attempt): number => log.get(partition)?.indexOf(value) ?? -1;
  const acknowledged = attempts.filter(({ outcome }) => outcome === "acknowledged");
  const overtaken = [...log.keys()].flatMap((partition) => {
    const written = attempts.filter((each) => each.partition === partition && at(each) >= 0);
    return written.filter((each, index) => index > 0 && at(each) < at(written[index - 1]!));
  });
  return {
    lost: acknowledged.filter((each) => at(each) < 0).map(({ value }) => value),
    published: attempts
      .filter((each) => each.outcome === "refused" && at(each) >= 0)
      .map(({ value }) => value),
    overtaken: overtaken.map(({ value }) => value),
    acknowledged: acknowledged.length,
  };
}
