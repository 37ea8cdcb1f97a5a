import { randomUUID } from "node:crypto";

import { type AcceptedEvent } from "#core/event.ts";
import { parseTimestamp } from "#core/encoding/timestamp.ts";
import { createDeadLetterWriter } from "#event-log/dead-letters/writer.ts";
import { type OutgoingRecord, type ReceivedRecord } from "#event-log/log.ts";
import { encodeRecord } from "#event-log/record.ts";
import { type Database } from "#postgres/db/pool.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { type EventLogKind } from "#runtime/settings/event-log/kind.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { createPersistRole } from "../../../workers/persist/role.ts";
import { createPersist, type Persist, type PersistOptions } from "../../../workers/persist/persist.ts";
import { type Role } from "../../../workers/role.ts";
import { uniqueName } from "../event-log/harness.ts";
import { type Broker, createRecordingLogger, type RecordingLogger } from "../kafka/broker.ts";
import { openDatabase } from "../postgres/fixture.ts";
import { createTestDatabase, type TestDatabase } from "../database.ts";
import { defaultEventLog, readLog } from "../event-log.ts";
import { type FixtureLog, MAX_BYTES, openKafkaFixtureLog, openPostgresFixtureLog } from "./log.ts";

/** The topics, the group and the database of one test. */
export interface WorkerFixture extends AsyncDisposable {
  readonly log: FixtureLog;
  /** Throws if the log is in PostgreSQL. */
  readonly broker: Broker;
  readonly databaseUrl: string;
  readonly db: Database;
  readonly events: string;
  readonly partitions: number;
  readonly deadLetters: string;
  readonly group: string;
  /** Publishes records and resolves once all are acknowledged. */
  publish(...records: readonly OutgoingRecord[]): Promise<void>;
  /** All current records of a topic, by partition and offset. */
  read(topic: string): Promise<readonly ReceivedRecord[]>;
  /** Starts a persist role in this process. */
  work(options?: WorkOptions): Worker;
  /** The next offset in the group's checkpoint. */
  checkpoint(partition: number): Promise<bigint | undefined>;
  /** The committed offset of a partition. */
  committed(partition: number): Promise<bigint | undefined>;
  /** Sets the committed offsets, by partition. The group must have no members. */
  commit(offsets: Readonly<Record<number, number>>): Promise<void>;
  /** Deletes the group and its offsets from the log. It must have no members. */
  forgetGroup(): Promise<void>;
  /** The number of stored events. */
  rows(): Promise<number>;
}

/** Overrides for a worker. The default timeouts allow for a busy machine, so a test of one sets its own. */
export interface WorkOptions {
  /** Another URL for the database, such as a proxy's. */
  readonly databaseUrl?: string;
  readonly statementTimeoutMs?: number;
  readonly connectTimeoutMs?: number;
  readonly deadLetters?: string;
  /** How long publishing a dead letter may take. */
  readonly publishTimeoutMs?: number;
  readonly lagIntervalMs?: number;
  /** Wraps the handler that the consumer calls. */
  readonly wrap?: (persist: Persist) => Persist;
}

/** A running persist role. */
export interface Worker extends AsyncDisposable {
  readonly role: Role;
  readonly persist: Persist;
  readonly log: RecordingLogger;
  /** The value of a Prometheus series, such as `weir_dead_letters_total{reason="MALFORMED"}`; 0 if it is missing. */
  metric(name: string): Promise<number>;
  stop(): Promise<void>;
}

/**
 * Sets up one test on the shared services. `postgres` is the superuser URL of another server to use instead, or a migrated
 * database, which is dropped with the fixture.
 */
export async function openWorkerFixture(
  partitions = 1,
  postgres?: string | TestDatabase,
  kind: EventLogKind = defaultEventLog(),
): Promise<WorkerFixture> {
  await using stack = new AsyncDisposableStack();
  const database = stack.use(typeof postgres === "object" ? postgres : await createTestDatabase(postgres));
  const db = stack.use(openDatabase(database.url));
  const log = stack.use(
    await (kind === "kafka"
      ? openKafkaFixtureLog(partitions)
      : openPostgresFixtureLog(partitions, database.url)),
  );
  const { events, deadLetters, eventLog, telemetry } = log;
  const group = uniqueName("persist");
  const topics = [events, deadLetters].map((name) => ({ name, maxMessageBytes: MAX_BYTES.events }));
  const producer = stack.use(eventLog.createProducer({ topics, telemetry, queueRecords: 100_000 }));

  const owned = stack.move();
  return {
    log,
    get broker() {
      if (log.broker === undefined) throw new Error("This test needs Kafka.");
      return log.broker;
    },
    databaseUrl: database.url,
    db,
    events,
    partitions,
    deadLetters,
    group,
    async publish(...records) {
      const results = await Promise.all(records.map((record) => producer.publish(record)));
      const failed = results.find(({ outcome }) => outcome !== "acknowledged");
      if (failed !== undefined) throw new Error(`not published: ${JSON.stringify(failed)}`);
    },
    read: (topic) =>
      readLog({ brokers: log.broker?.connection.brokers.join(",") ?? "", databaseUrl: database.url }, topic),
    work: (options) => startWorker({ log, databaseUrl: database.url, events, deadLetters, group }, options),
    async checkpoint(partition) {
      const { rows } = await db.pool.query<{ next_offset: string | null }>(
        "select next_offset from consumer.checkpoint where group_id = $1 and topic = $2 and partition = $3",
        [group, events, partition],
      );
      const next = rows[0]?.next_offset;
      return next == null ? undefined : BigInt(next);
    },
    committed: async (partition) => (await eventLog.admin.committedOffsets(group, events)).get(partition),
    async commit(offsets) {
      const moved = new Map(
        Object.entries(offsets).map(([partition, offset]) => [Number(partition), BigInt(offset)]),
      );
      if (!(await eventLog.admin.moveOffsets(group, events, moved)))
        throw new Error("The group has members.");
    },
    forgetGroup: () => log.forgetGroup(group),
    async rows() {
      const { rows } = await db.pool.query<{ count: number }>(
        "select count(*)::int as count from events.event",
      );
      return rows[0]!.count;
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

function startWorker(
  fixture: Pick<WorkerFixture, "log" | "databaseUrl" | "events" | "deadLetters" | "group">,
  options: WorkOptions = {},
): Worker {
  const { events, group } = fixture;
  const {
    databaseUrl = fixture.databaseUrl,
    deadLetters = fixture.deadLetters,
    wrap = (persist) => persist,
  } = options;
  const { admin } = fixture.log.eventLog;
  const log = createRecordingLogger();
  const telemetry = createTelemetry(log);
  const db = openDatabase(databaseUrl, {
    connectTimeoutMs: options.connectTimeoutMs ?? 10_000,
    statementTimeoutMs: options.statementTimeoutMs ?? 30_000,
  });
  const letters = { name: deadLetters, partitions: 1 };
  const clients = fixture.log.openClients(databaseUrl, log);
  const producer = clients.createProducer({
    topics: [{ ...letters, maxMessageBytes: MAX_BYTES.deadLetters }],
    telemetry,
    publishTimeoutMs: options.publishTimeoutMs ?? 20_000,
  });
  const parts: PersistOptions = {
    db,
    admin,
    store: createEventStore(db),
    writeDeadLetter: createDeadLetterWriter({ producer, topic: letters, group }),
    group,
    owner: `test/${randomUUID()}`,
    telemetry,
    log,
  };
  const persist = wrap(createPersist(parts));
  const topic = { name: events, maxMessageBytes: MAX_BYTES.events };
  const role = createPersistRole({
    db,
    worker: parts.owner,
    createConsumer: () => clients.createConsumer({ group, topic, handler: persist, batchWaitMs: 50 }),
    persist,
    group,
    topic: events,
    admin,
    lagIntervalMs: options.lagIntervalMs,
    telemetry,
    log,
  });
  const stopping = new AbortController();
  const running = role.run(stopping.signal);
  let stopped: Promise<void> | undefined;
  async function stop(): Promise<void> {
    stopping.abort();
    await running;
    await producer.close(1_000);
    await Promise.all([db[Symbol.asyncDispose](), clients[Symbol.asyncDispose]()]);
  }
  return {
    role,
    persist,
    log,
    async metric(name) {
      const { body } = await telemetry.page();
      const line = body.split("\n").find((each) => each.startsWith(`${name} `));
      return Number(line?.slice(name.length + 1) ?? 0);
    },
    stop: () => (stopped ??= stop()),
    [Symbol.asyncDispose]() {
      return this.stop();
    },
  };
}

/** An event accepted just now, with defaults for omitted fields. */
export function accepted(
  sketch: Partial<AcceptedEvent["event"]> = {},
  known: Partial<AcceptedEvent> = {},
): AcceptedEvent {
  return {
    event: {
      id: randomUUID(),
      source: "/test",
      type: "com.example.test",
      subject: undefined,
      time: parseTimestamp(new Date().toISOString()),
      datacontenttype: undefined,
      dataschema: undefined,
      extensions: new Map(),
      data: undefined,
      ...sketch,
    },
    acceptTime: Date.now(),
    principal: "alice",
    traceParent: undefined,
    traceState: undefined,
    ...known,
  };
}

/** The record of an event, on the given partition. */
export function eventRecord(fixture: WorkerFixture, event: AcceptedEvent, partition = 0): OutgoingRecord {
  return { ...encodeRecord(event, fixture.events, fixture.partitions), partition };
}

/** `count` records with distinct payloads, on one partition. */
export function eventRecords(fixture: WorkerFixture, count: number, partition = 0): OutgoingRecord[] {
  return Array.from({ length: count }, (_, index) =>
    eventRecord(
      fixture,
      accepted({ data: { bytes: Buffer.from(`event ${index}`), protoType: undefined } }),
      partition,
    ),
  );
}
