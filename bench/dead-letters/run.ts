import { randomBytes, randomUUID } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { type AcceptedEvent } from "#core/event.ts";
import { parseTimestamp } from "#core/encoding/timestamp.ts";
import { loadKafkaClient } from "#event-log/kafka/client.ts";
import { type Producer } from "#event-log/log.ts";
import { encodeRecord } from "#event-log/record.ts";
import { ensureTopics, type TopicSettings, topicTable } from "#event-log/kafka/admin/topics.ts";
import { migrate } from "#postgres/schema/migrate.ts";
import { createDatabase, type Database } from "#postgres/db/pool.ts";
import { getRedrive, type Redrive, startRedrive } from "#postgres/dead-letters/redrives.ts";
import { loadConfig } from "#runtime/config.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { createWeirAdminClient } from "../../sdk/admin.ts";
import { type Child, startChild } from "../../dev/process/child.ts";
import { freePort } from "../../dev/process/ports.ts";
import { createDeadLetters } from "../../test/support/dead-letters.ts";
import { createServiceFolder, startLocalPostgres } from "../../test/support/local-services.ts";
import { silentLogger } from "../../test/support/logger.ts";
import { deleteTopics } from "../../test/support/topic.ts";
import { cpuSeconds } from "../support/process-usage.ts";
import { printRow } from "../support/report.ts";
import { percentile } from "../support/statistics.ts";
import { openBroker, startServer } from "../support/weir.ts";

// `npm run bench -- redrive --letters 100000`: measures the latency of listing dead letters, and the rate and memory of
// a bulk replay. The events have 600 B. The persist role runs only afterwards, to count the replayed events.

const DATA_BYTES = 600;
const TARGET_PER_SECOND = 5_000;
const TARGET_LIST_MS = 300;
const LISTS = 50;
const MEBIBYTE = 1024 * 1024;

/** The services and names that a run uses. */
interface Fixture {
  readonly db: Database;
  readonly databaseUrl: string;
  readonly brokers: string;
  readonly group: string;
  readonly topics: TopicSettings;
}

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { letters: { type: "string", default: "20000" } },
  });
  const count = Number(values.letters);
  await using stack = new AsyncDisposableStack();
  const fixture = await createFixture(stack);
  await seedDeadLetters(fixture, count);
  await measureList(fixture, count);

  const worker = await startWorker(fixture, "redrive", stack);
  const { begun } = await startRedrive(fixture.db, {
    id: randomUUID(),
    group: fixture.group,
    filter: "",
    reason: undefined,
    maxPerSecond: 100_000,
    startedBy: "bench",
  });
  if (begun === undefined) throw new Error("Another redrive is still running.");
  const { pid } = worker.child;
  const cpuBefore = cpuSeconds([pid]) ?? Number.NaN;
  const memory: number[] = [];
  let redrive: Redrive | undefined = begun;
  while (redrive?.state === "RUNNING") {
    await sleep(100);
    memory.push(await memoryOf(worker));
    redrive = await getRedrive(fixture.db, fixture.group, begun.id);
    if (redrive?.error !== undefined) throw new Error(redrive.error);
  }
  const replayed = redrive?.counts.REPLAYED ?? 0;
  const seconds = Number(redrive!.endedAt! - redrive!.startedAt) / 1e6;
  const cpuMicros = (((cpuSeconds([pid]) ?? Number.NaN) - cpuBefore) / replayed) * 1e6;
  await worker.child.stop();

  await startWorker(fixture, "persist", stack);
  const deadline = performance.now() + 600_000;
  let rows = 0;
  while (rows < count && performance.now() < deadline) {
    await sleep(250);
    rows = await countRows(fixture.db);
  }
  // A heap grows until it is collected, so memory counts as flat if the last third needs no more than the second.
  const third = Math.floor(memory.length / 3);
  const [middle, last] = [memory.slice(third, 2 * third), memory.slice(2 * third)].map((part) =>
    Math.max(...part),
  );
  const rate = replayed / seconds;
  const [inMiddle, atEnd] = [middle!, last!].map((bytes) => `${(bytes / MEBIBYTE).toFixed(0)} MiB`);
  printRow({
    what: `redrive of ${count} dead letters of ${DATA_BYTES} B, including the worker's polling delay; ${seconds.toFixed(2)} s`,
    measured: `${rate.toFixed(0)} letters/s`,
    ratio: `${(rate / TARGET_PER_SECOND).toFixed(2)} of ${TARGET_PER_SECOND}`,
    target: `${TARGET_PER_SECOND}/s`,
    isMet: rate >= TARGET_PER_SECOND && replayed === count && rows === count,
    notes: [
      `replayed ${replayed}, then stored ${rows} distinct rows`,
      `worker CPU: ${cpuMicros.toFixed(0)} µs per dead letter`,
      `worker peak resident memory: ${inMiddle} in the second third, ${atEnd} in the last`,
      `machine speed: one processor parses and serialises ${jsonRate().toFixed(0)} JSON documents of 10 KB per second`,
    ],
  });
}

/** Requests the first page over RPC, one call at a time. */
async function measureList({ databaseUrl, brokers, group, topics }: Fixture, count: number): Promise<void> {
  const broker = { address: brokers, [Symbol.asyncDispose]: async () => {} };
  const env = {
    WEIR_DATABASE_URL: databaseUrl,
    WEIR_TOPIC_EVENTS: topics.events,
    WEIR_TOPIC_DEAD_LETTERS: topics.deadLetters,
    WEIR_PERSIST_GROUP: group,
  };
  await using server = await startServer(broker, env, "weir.admin.v1.DeadLetterAdminService");
  const { deadLetters } = createWeirAdminClient({
    baseUrl: `http://127.0.0.1:${server.port}`,
    token: server.token,
  });
  const took: number[] = [];
  for (let nth = 0; nth < LISTS; nth += 1) {
    const began = performance.now();
    const { deadLetters: page } = await deadLetters.listDeadLetters({});
    took.push(performance.now() - began);
    if (page.length !== 50) throw new Error(`The first page has ${page.length} dead letters.`);
  }
  const [first = Number.NaN] = took;
  const slowest = Math.max(...took);
  printRow({
    what: `the first page of a list of ${count} dead letters, by RPC`,
    measured: `p50 ${percentile(took, 0.5).toFixed(1)} ms, the very first ${first.toFixed(0)} ms, the slowest ${slowest.toFixed(0)} ms`,
    ratio: `${(slowest / TARGET_LIST_MS).toFixed(2)} of the target`,
    target: `< ${TARGET_LIST_MS} ms`,
    isMet: slowest < TARGET_LIST_MS,
  });
}

async function createFixture(stack: AsyncDisposableStack): Promise<Fixture> {
  const broker = stack.use(await openBroker());
  const { folder, remove } = createServiceFolder("weir-bench-");
  stack.defer(remove);
  const { urlOf, stop } = await startLocalPostgres(folder);
  stack.defer(stop);
  const databaseUrl = urlOf("postgres");
  await migrate({ url: databaseUrl, logger: silentLogger });
  const db = stack.use(
    createDatabase({
      url: databaseUrl,
      poolSize: 2,
      applicationName: "weir bench",
      statementTimeoutMs: 60_000,
      connectTimeoutMs: 5_000,
      logger: silentLogger,
    }),
  );
  const name = randomUUID().slice(0, 8);
  const topics: TopicSettings = {
    ...loadConfig(["topics"], {}).topics,
    events: `bench.events.${name}`,
    eventsPartitions: 12,
    eventsRetentionMs: 7 * 24 * 3_600_000,
    deadLetters: `bench.dlq.${name}`,
    deadLettersPartitions: 3,
    deadLettersRetentionMs: 30 * 24 * 3_600_000,
  };
  stack.defer(() => deleteTopics(broker.address, [topics.events, topics.deadLetters]));
  return { db, databaseUrl, brokers: broker.address, group: `bench.persist.${name}`, topics };
}

async function seedDeadLetters({ db, brokers, group, topics }: Fixture, count: number): Promise<void> {
  const client = await loadKafkaClient("platformatic");
  const connection = {
    brokers: brokers.split(","),
    clientId: "bench",
    tls: undefined,
    sasl: undefined,
    connectTimeoutMs: 5_000,
    requestTimeoutMs: 30_000,
  };
  await using admin = client.createAdmin({ connection, log: silentLogger });
  await ensureTopics(admin, topics);
  const [events, letters] = topicTable(topics);
  await using producer: Producer = client.createProducer({
    connection,
    topics: [letters],
    log: silentLogger,
    telemetry: createTelemetry(silentLogger),
  });
  const records = Array.from({ length: count }, (_, index) =>
    encodeRecord(eventOf(index), events.name, events.partitions),
  );
  const target = { db, producer, group, events: topics.events, deadLetters: letters.name };
  await createDeadLetters({ ...target, deadLettersPartitions: letters.partitions }, records);
}

function eventOf(index: number): AcceptedEvent {
  return {
    event: {
      id: randomUUID(),
      source: `/bench/${index % 64}`,
      type: "com.example.bench",
      subject: undefined,
      time: parseTimestamp(new Date().toISOString()),
      datacontenttype: "text/plain",
      dataschema: undefined,
      extensions: new Map(),
      data: { bytes: Buffer.from(randomBytes(DATA_BYTES / 2).toString("hex")), protoType: undefined },
    },
    acceptTime: Date.now(),
    principal: "bench",
    traceParent: undefined,
    traceState: undefined,
  };
}

interface Worker {
  readonly child: Child;
  readonly port: number;
}

async function startWorker(fixture: Fixture, role: string, stack: AsyncDisposableStack): Promise<Worker> {
  const port = await freePort();
  const folder = mkdtempSync(join(tmpdir(), "weir-bench-"));
  stack.defer(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));
  const child = await startChild({
    name: "workers",
    command: process.execPath,
    args: ["--disable-warning=TimeoutNegativeWarning", "workers/main.ts"],
    cwd: join(import.meta.dirname, "../.."),
    logFile: join(folder, "workers.log"),
    env: {
      ...process.env,
      WEIR_LOG_FORMAT: "json",
      WEIR_DATABASE_URL: fixture.databaseUrl,
      WEIR_KAFKA_BROKERS: fixture.brokers,
      WEIR_TOPIC_EVENTS: fixture.topics.events,
      WEIR_TOPIC_DEAD_LETTERS: fixture.topics.deadLetters,
      WEIR_PERSIST_GROUP: fixture.group,
      WEIR_WORKER_ROLES: role,
      WEIR_WORKERS_PORT: String(port),
    },
  });
  stack.defer(() => child.stop());
  const ready = async (): Promise<boolean> =>
    fetch(`http://127.0.0.1:${port}/readyz`).then(
      ({ ok }) => ok,
      () => false,
    );
  while (!(await ready())) await sleep(50);
  return { child, port };
}

async function memoryOf({ port }: Worker): Promise<number> {
  const page = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
  return Number(/^process_memory_usage(?:_bytes)? (\S+)$/m.exec(page)?.[1]);
}

/**
 * JSON round trips per second. It calibrates the results, because speed varies between machines and from day to day.
 */
function jsonRate(): number {
  const text = JSON.stringify(Array.from({ length: 100 }, (_, id) => ({ id, data: "x".repeat(80) })));
  const cpuBefore = process.cpuUsage().user;
  const documents = 20_000;
  for (let done = 0; done < documents; done += 1) JSON.stringify(JSON.parse(text));
  return (documents / (process.cpuUsage().user - cpuBefore)) * 1e6;
}

async function countRows(db: Database): Promise<number> {
  const { rows } = await db.pool.query<{ count: number }>("select count(*)::int as count from events.event");
  return rows[0]!.count;
}
