import { randomUUID } from "node:crypto";

import { type OutgoingRecord, type Producer } from "#event-log/log.ts";
import { topicTable } from "#event-log/topics.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { getRedrive, type Redrive, type NewRedrive, startRedrive } from "#postgres/dead-letters/redrives.ts";
import { loadConfig } from "#runtime/config.ts";
import { silentLogger } from "#runtime/log.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { createRedriveRole, type RedriveRoleOptions } from "../../workers/dead-letters/redrive-role.ts";
import { createRecordingLogger } from "../support/kafka/broker.ts";
import { createDeadLetters } from "../support/dead-letters.ts";
import { accepted, type WorkerFixture, eventRecord } from "../support/workers/fixture.ts";

/** Polling options for a redrive's progress. */
export const soon = { timeout: 40_000, interval: 25 };

/** A producer for one topic. The caller disposes of it. */
export function createProducer(
  { log, databaseUrl }: WorkerFixture,
  name: string,
  maxMessageBytes = 1_048_576,
): Pick<Producer, "publish"> & AsyncDisposable {
  const stack = new AsyncDisposableStack();
  const clients = stack.use(log.openClients(databaseUrl, silentLogger));
  const producer = stack.use(
    clients.createProducer({ topics: [{ name, maxMessageBytes }], telemetry: log.telemetry }),
  );
  return {
    publish: (record, signal) => producer.publish(record, signal),
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

/** Creates dead letters for events with four different keys. */
export async function letters(
  fixture: WorkerFixture,
  count: number,
  change: (record: OutgoingRecord, index: number) => OutgoingRecord = (record) => record,
): Promise<void> {
  await using producer = createProducer(fixture, fixture.deadLetters, 16 * 1024 * 1024);
  const records = Array.from({ length: count }, (_, index) =>
    change(eventRecord(fixture, accepted({ id: `${index}`, source: `/key/${index % 4}` })), index),
  );
  const { db, group, events, deadLetters } = fixture;
  await createDeadLetters({ db, group, events, deadLetters, producer, deadLettersPartitions: 1 }, records);
}

/** A request to redrive every dead letter at the maximum rate. */
export function redriveRequest(fixture: WorkerFixture, change: Partial<NewRedrive> = {}): NewRedrive {
  const id = randomUUID();
  return {
    id,
    group: fixture.group,
    filter: "",
    reason: undefined,
    maxPerSecond: 100_000,
    startedBy: "alice",
    ...change,
  };
}

/** Starts a redrive, without a role to run it. */
export async function start(fixture: WorkerFixture, change: Partial<NewRedrive> = {}): Promise<Redrive> {
  const { begun } = await startRedrive(fixture.db, redriveRequest(fixture, change));
  if (begun === undefined) throw new Error("another redrive is open");
  return begun;
}

/** The id of the record's event. */
export function idOf({ headers }: OutgoingRecord): string {
  return Buffer.from(headers.find(([name]) => name === "ce_id")?.[1] ?? []).toString();
}

export interface Running extends AsyncDisposable {
  /** Its log messages. */
  readonly lines: () => readonly string[];
  metric(name: string): Promise<number>;
}

/** Runs a redrive role in this process. */
export function run(fixture: WorkerFixture, change: Partial<RedriveRoleOptions> = {}): Running {
  const { admin } = fixture.log.eventLog;
  const log = createRecordingLogger();
  const telemetry = createTelemetry(log);
  const [{ maxMessageBytes }] = topicTable(loadConfig(["topics"], {}).topics);
  const clients = fixture.log.openClients(fixture.databaseUrl, log);
  const producer = clients.createProducer({
    topics: [{ name: fixture.events, maxMessageBytes }],
    telemetry,
    publishTimeoutMs: 20_000,
  });
  const role = createRedriveRole({
    db: fixture.db,
    store: createEventStore(fixture.db),
    admin,
    producer,
    letters: { name: fixture.deadLetters, partitions: 1 },
    owner: { group: fixture.group, topic: fixture.events, partitions: fixture.partitions, maxMessageBytes },
    retentionMs: 7 * 24 * 3_600_000,
    name: `test/${randomUUID()}`,
    telemetry,
    log,
    pollMs: 25,
    ...change,
  });
  const stopping = new AbortController();
  const running = role.run(stopping.signal);
  return {
    lines: () => log.lines.map(([, message]) => message),
    async metric(name) {
      const line = (await telemetry.page()).body.split("\n").find((each) => each.startsWith(`${name} `));
      return Number(line?.slice(name.length + 1) ?? 0);
    },
    async [Symbol.asyncDispose]() {
      stopping.abort();
      await running;
      await producer.close(1_000);
      await clients[Symbol.asyncDispose]();
    },
  };
}

/** The current state of a redrive. */
export async function currentRedrive(fixture: WorkerFixture, { id }: Redrive): Promise<Redrive> {
  const redrive = await getRedrive(fixture.db, fixture.group, id);
  if (redrive === undefined) throw new Error("the redrive was not found");
  return redrive;
}

/** The ids of the replayed events, in offset order. */
export async function replayedIds(fixture: WorkerFixture): Promise<number[]> {
  const records = await fixture.read(fixture.events);
  return records
    .filter(({ headers }) => headers.some(([name]) => name === "weir-replay-of"))
    .map(({ headers }) => Number(headers.find(([name]) => name === "ce_id")?.[1]));
}

/** The number of dead letters that were not replayed exactly once. */
export async function unreplayed(fixture: WorkerFixture): Promise<number> {
  const { rows } = await fixture.db.pool.query<{ count: number }>(
    "select count(*)::int as count from consumer.dead_letter where replays <> 1",
  );
  return rows[0]!.count;
}

/** The ids of the first `count` dead letters. */
export const upTo = (count: number): number[] => Array.from({ length: count }, (_, index) => index);
