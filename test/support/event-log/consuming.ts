import {
  type Consumer,
  type ConsumerHandler,
  type ConsumerOptions,
  type EventLog,
  type LogRange,
  type ReceivedRecord,
  type TopicPartition,
} from "#event-log/log.ts";

import { uniqueName } from "./harness.ts";

/** A running consumer under test, with a record of its handler calls. */
export interface Consuming extends AsyncDisposable {
  readonly consumer: Consumer;
  readonly group: string;
  /** The partition's log range at each `assigned`. */
  readonly assigned: readonly (readonly [partition: number, log: LogRange])[];
  readonly revoked: readonly number[];
  /** The delivered records, one entry per handler call. */
  readonly batches: readonly (readonly ReceivedRecord[])[];
  /** The delivered values as text, optionally for one partition. */
  values(partition?: number): readonly string[];
  /** Stops the consumer and waits for it. */
  stop(): Promise<void>;
}

/** Consumes a topic from the committed offset, or else from the start. `handler` overrides individual callbacks. */
export function consume(
  { eventLog }: { readonly eventLog: Pick<EventLog, "createConsumer"> },
  topic: string,
  handler: Partial<ConsumerHandler> = {},
  options: Partial<ConsumerOptions> = {},
): Consuming {
  const group = options.group ?? uniqueName("group");
  const assigned: [number, LogRange][] = [];
  const revoked: number[] = [];
  const batches: (readonly ReceivedRecord[])[] = [];
  const busy = new Set<number>();
  const overlaps: string[] = [];

  /** Checks that calls for one partition never overlap. */
  async function alone<T>({ partition }: TopicPartition, call: () => Promise<T>): Promise<T> {
    if (busy.has(partition)) overlaps.push(`partition ${partition}`);
    busy.add(partition);
    try {
      return await call();
    } finally {
      busy.delete(partition);
    }
  }

  const consumer = eventLog.createConsumer({
    topic: { name: topic, maxMessageBytes: 1_048_576 },
    batchWaitMs: 50,
    ...options,
    group,
    handler: {
      assigned: (partition, log) =>
        alone(partition, async () => {
          assigned.push([partition.partition, log]);
          return handler.assigned?.(partition, log) ?? log.committed ?? log.start;
        }),
      records: (partition, records, signal) =>
        alone(partition, async () => {
          await handler.records?.(partition, records, signal);
          batches.push(records);
        }),
      skipped: (partition, nextOffset) =>
        alone(partition, async () => handler.skipped?.(partition, nextOffset)),
      revoked(partition) {
        if (busy.has(partition.partition)) overlaps.push(`revoked ${partition.partition}`);
        revoked.push(partition.partition);
        handler.revoked?.(partition);
      },
    },
  });
  const stopping = new AbortController();
  const running = consumer.run(stopping.signal);
  async function stop(): Promise<void> {
    stopping.abort();
    await running;
    if (overlaps.length > 0) throw new Error(`calls overlapped: ${overlaps.join(", ")}`);
  }
  return {
    consumer,
    group,
    assigned,
    revoked,
    batches,
    values: (partition) =>
      batches
        .flat()
        .filter((record) => partition === undefined || record.partition === partition)
        .map(({ value }) => String(value)),
    stop,
    [Symbol.asyncDispose]: stop,
  };
}
