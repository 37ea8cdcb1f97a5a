import { vi } from "vitest";

import { type PublishResult } from "#event-log/log.ts";
import { type Connections, openConnections } from "#event-log/postgres/connections.ts";
import { createFetcher, type Fetcher } from "#event-log/postgres/fetcher.ts";
import { createPostgresSender } from "#event-log/postgres/sender.ts";
import { createQueuedProducer } from "#event-log/producer/producer.ts";
import { loadConfig } from "#runtime/config.ts";
import { silentLogger } from "#runtime/log.ts";

import { publishAll, textRecord } from "../support/event-log/harness.ts";
import { openHarness } from "../support/event-log/postgres-harness.ts";

/** A producer, and a reader of the first of two partitions, which fetches only when it is told to. */
export interface OneProcess extends AsyncDisposable {
  readonly topic: string;
  readonly connections: Connections;
  readonly fetcher: Fetcher;
  /** "OFFSET VALUE" of each record that the reader got. */
  readonly received: readonly string[];
  /** Runs one fetch, which must be due. */
  fetch(): Promise<void>;
  /** Moves `performance.now()` on by `afterMs` first. It stands still otherwise. */
  publish(value: string, options?: { partition?: number; afterMs?: number }): Promise<PublishResult>;
  publishElsewhere(value: string): Promise<void>;
}

/** Opens them on a new topic. The reader has fetched once. */
export async function openOneProcess(url: string): Promise<OneProcess> {
  const stack = new AsyncDisposableStack();
  const harness = stack.use(openHarness(url));
  const name = await harness.topic(2);
  const topic = { name, maxMessageBytes: 1_048_576 };
  const config = loadConfig(["database"], { WEIR_DATABASE_URL: url });
  const connections = stack.use(openConnections(config, silentLogger));
  const backend = {
    name: "PostgreSQL",
    createSender: () => createPostgresSender(connections, name),
  };
  const producer = stack.use(
    createQueuedProducer(backend, { topics: [topic], telemetry: harness.telemetry }, silentLogger),
  );
  const received: string[] = [];
  const fetcher = createFetcher(connections, {
    topic,
    onFetched(_partition, { records }) {
      received.push(...records.map(({ offset, value }) => `${offset} ${String(value)}`));
      return true;
    },
  });

  function fetch(): Promise<void> {
    const stop = new AbortController();
    const running = fetcher.run(stop.signal);
    stop.abort();
    return running;
  }

  connections.readers.add(fetcher);
  fetcher.seek(0, 0n);
  fetcher.resume(0);
  await fetch();
  let now = Math.floor(performance.now());
  stack.use(vi.spyOn(performance, "now").mockImplementation(() => now));
  return {
    topic: name,
    connections,
    fetcher,
    received,
    fetch,
    publish(value, { partition = 0, afterMs = 10 } = {}) {
      now += afterMs;
      return producer.publish(textRecord(name, partition, value));
    },
    publishElsewhere: (value) => publishAll(harness, [textRecord(name, 0, value)]),
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}
