import { DEFAULT_LIMITS } from "#core/cloudevents/admission.ts";
import { type StoredEvent } from "#core/event.ts";
import { decodeRecord } from "#event-log/record.ts";
import { createListener } from "#postgres/db/listener.ts";
import { openOutboxDatabase, type OutboxDatabase, type OutboxHost } from "#postgres/outbox/database.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { createRelay, type Relay, type RelayOptions } from "../../../workers/outbox/relay.ts";
import { type Broker } from "../kafka/broker.ts";
import { kafkaClient } from "../kafka-client.ts";
import { silentLogger } from "../logger.ts";

/** A relay in this process, with its own producer and connections. */
export interface RunningRelay extends Pick<Relay, "note">, AsyncDisposable {
  /** The value of the first series that starts with `prefix` and contains `label`, or 0. */
  metric(prefix: string, label?: string): Promise<number>;
}

/** Options for {@link startRelay}. By default it listens, polls and retries within milliseconds. */
export interface TestRelayOptions extends Partial<RelayOptions> {
  readonly broker: Broker;
  readonly topic: string;
  readonly url: string;
  /** Brokers to use instead of `broker`'s. */
  readonly brokers?: readonly string[];
  /** Another version's `createRelay`. */
  readonly create?: typeof createRelay;
}

/** The partition count that relays assume. */
export const PARTITIONS = 3;

/** Opens the outbox "shop" as a relay does. */
export function openDatabase(url: string, host?: OutboxHost): OutboxDatabase {
  const pool = { applicationName: "weir relay", poolSize: 3, connectTimeoutMs: 5_000, timeoutMs: 20_000 };
  return openOutboxDatabase({ ...pool, id: "shop", url, log: silentLogger, ...(host && { host }) });
}

/** Starts a relay of the outbox "shop", which runs until it is disposed of. */
export function startRelay({
  broker,
  topic,
  url,
  brokers,
  create = createRelay,
  ...options
}: TestRelayOptions): RunningRelay {
  const stack = new AsyncDisposableStack();
  const log = silentLogger;
  const telemetry = stack.use(createTelemetry(log));
  const producer = stack.use(
    kafkaClient.createProducer({
      connection: { ...broker.connection, ...(brokers && { brokers }) },
      topics: [{ name: topic, maxMessageBytes: 2 * 1024 * 1024 }],
      ...(brokers && { publishTimeoutMs: 1_000 }),
      log,
      telemetry,
    }),
  );
  const relay = create({
    db: stack.use(openDatabase(url)),
    target: { producer, topic, partitions: PARTITIONS, limits: DEFAULT_LIMITS },
    listener: createListener(url, options.log ?? log),
    workerId: crypto.randomUUID(),
    batchSize: 200,
    pollMs: 20,
    retryDelayMs: 10,
    retentionMs: 3_600_000,
    telemetry,
    log,
    ...options,
  });
  const stop = new AbortController();
  const running = relay.run(stop.signal);
  stack.defer(() => (stop.abort(), running));
  return {
    get note() {
      return relay.note;
    },
    async metric(prefix, label = "") {
      const lines = (await telemetry.page()).body.split("\n");
      const line = lines.find((each) => each.startsWith(prefix) && each.includes(label));
      return Number(line?.split(" ").at(-1) ?? 0);
    },
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

/** Reads every event of a topic, in order of partition and offset. */
export async function readEvents({ admin }: Broker, topic: string): Promise<StoredEvent[]> {
  const events: StoredEvent[] = [];
  for (const [partition, { start, end }] of await admin.logRanges(topic)) {
    for (let offset = start; offset < end;) {
      const fetched = await admin.readFrom({ topic, partition }, offset, 4 * 1024 * 1024);
      for (const record of fetched!.records) {
        const decoded = decodeRecord(record);
        if (!decoded.ok) throw new Error(decoded.violations[0].description);
        events.push(decoded.value);
        offset = record.offset + 1n;
      }
    }
  }
  return events;
}
