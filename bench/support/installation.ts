import { execFile } from "node:child_process";
import { randomBytes, randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";

import pg from "pg";

import { type Child, startChild } from "../../dev/process/child.ts";
import { freePort } from "../../dev/process/ports.ts";
import type * as OutboxSdk from "../../sdk/outbox.ts";
import type { PgBouncer } from "../../test/support/postgres/pgbouncer.ts";
import { queryOnce } from "../../test/support/postgres/query.ts";
import { type Clients, createClients } from "../../test/support/server/clients.ts";
import { createServiceFolder, startLocalPostgres } from "../../test/support/local-services.ts";
import { deleteTopics } from "../../test/support/topic.ts";
import { startServer } from "./child-task.ts";
import { treeCpuSeconds, treeMebibytes } from "./process-usage.ts";
import { type RoundTrips } from "./round-trips.ts";
import { type Version } from "./versions.ts";
import { type BenchBroker, benchToken, profiling, untilReady } from "./weir.ts";

/** What is added to each round trip to PostgreSQL. */
export const DELAYS_MS = { near: 0, far: 2.5 } as const;

/** Options for {@link install}. */
export interface InstallOptions {
  /** One `weir serve` is both `server` and `workers`. */
  readonly serve?: boolean;
  /** How many servers it has. Only the first has its CPU time and memory measured. */
  readonly servers?: number;
  /** Weir reaches PostgreSQL through a proxy that adds so much to each round trip. */
  readonly databaseDelayMs?: number;
  /** Weir goes through that proxy even without a delay, and the proxy counts. */
  readonly countsRoundTrips?: boolean;
  /** Weir reaches PostgreSQL through PgBouncer, which must be installed. */
  readonly isPooled?: boolean;
  /** A database that gets this version's outbox, which Weir relays. Weir's own is "weir". */
  readonly outboxDatabase?: string;
  /** A database to use, on a PostgreSQL of this machine. It gets no outbox, and is not removed. */
  readonly databaseUrl?: string;
}

/** A server and a worker process with every role, on new topics and a PostgreSQL of their own. */
export interface Installation extends AsyncDisposable {
  readonly port: number;
  /** The port of every server. */
  readonly ports: readonly number[];
  readonly token: string;
  readonly server: Child;
  readonly workers: Child;
  readonly clients: Clients;
  readonly databaseUrl: string;
  readonly outboxUrl: string | undefined;
  /** Weir's round trips to PostgreSQL since the last call, if they are counted. */
  takeRoundTrips(): Promise<RoundTrips>;
  /** The CPU seconds that the server, the workers, PostgreSQL and Kafka have used. Kafka is left out if it is not ours. */
  cpuSeconds(): Readonly<Record<string, number>>;
  /** The memory that the same processes use now, in MiB. */
  mebibytes(): Readonly<Record<string, number>>;
  /** Runs a statement, and returns its first value if it has one. */
  query(sql: string): Promise<unknown>;
  /** Runs a query that returns one number. */
  count(sql: string): Promise<number>;
}

/** The CPU seconds that each process has used since `before` was read. */
export function cpuSince(
  weir: Installation,
  before: Readonly<Record<string, number>>,
): Record<string, number> {
  return Object.fromEntries(
    Object.entries(weir.cpuSeconds()).map(([name, now]) => [name, now - before[name]!]),
  );
}

/**
 * Starts a version and waits until all of it is ready. Without a broker, its event log is in PostgreSQL. It may post to
 * loopback. Disposing of it removes its data.
 */
export async function install(
  version: Version,
  broker: BenchBroker | undefined,
  settings: Readonly<Record<string, string>> = {},
  {
    serve = false,
    servers = 1,
    databaseDelayMs = 0,
    countsRoundTrips = false,
    isPooled = false,
    outboxDatabase,
    databaseUrl,
  }: InstallOptions = {},
): Promise<Installation> {
  await using stack = new AsyncDisposableStack();
  const { folder, remove } = createServiceFolder("weir-bench-");
  stack.defer(remove);
  const postgres = databaseUrl ? undefined : await startLocalPostgres(folder, version.postgresSettings);
  if (postgres !== undefined) stack.defer(postgres.stop);
  const id = randomUUID().slice(0, 8);
  const topics = {
    WEIR_TOPIC_EVENTS: `bench.events.${id}`,
    WEIR_TOPIC_DEAD_LETTERS: `bench.dlq.${id}`,
    WEIR_TOPIC_DELIVERY_RESULTS: `bench.results.${id}`,
    WEIR_TOPIC_DELIVERY_DEAD_LETTERS: `bench.failed.${id}`,
    WEIR_TOPIC_DELIVERY_STATE: `bench.state.${id}`,
  };
  if (broker !== undefined) stack.defer(() => deleteTopics(broker.address, Object.values(topics)));
  const [port, workersPort] = [await freePort(), await freePort()];
  const secret = randomBytes(32).toString("hex");
  const env = {
    ...process.env,
    ...(broker && topics),
    WEIR_PORT: String(port),
    WEIR_WORKERS_PORT: String(workersPort),
    WEIR_LOG_FORMAT: "json",
    WEIR_KAFKA_BROKERS: broker?.address,
    WEIR_DATABASE_URL: databaseUrl ?? postgres!.urlOf("weir"),
    WEIR_PERSIST_GROUP: `bench.persist.${id}`,
    WEIR_JWT_ALGORITHM: "HS256",
    WEIR_JWT_SECRET: secret,
    WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
    WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
    WEIR_TENANT_ALLOWED_NETWORKS: "127.0.0.0/8",
    WEIR_STOP_DELAY: "0s",
    ...settings,
  };
  const pooler = isPooled ? stack.use(await startPooler(env.WEIR_DATABASE_URL)) : undefined;
  const weirsUrl = pooler?.url ?? env.WEIR_DATABASE_URL;
  const proxyArgs = [
    new URL(weirsUrl).port,
    String(databaseDelayMs),
    ...(countsRoundTrips ? ["--count"] : []),
  ];
  const proxy =
    databaseDelayMs > 0 || countsRoundTrips
      ? stack.use(await startServer("support/delay-task.ts", proxyArgs))
      : undefined;
  const proxied = (url: string): string =>
    Object.assign(new URL(url), proxy && { port: String(proxy.port) }).href;
  const outboxUrl = outboxDatabase && postgres?.urlOf(outboxDatabase);
  if (outboxUrl) {
    const sdk = (await import(pathToFileURL(join(version.root, "sdk/outbox.ts")).href)) as typeof OutboxSdk;
    await queryOnce(outboxUrl, sdk.OUTBOX_INSTALL_SQL);
  }
  const start = async (name: "serve" | "server" | "workers", ownPort = port): Promise<Child> => {
    const child = await startChild({
      name,
      command: process.execPath,
      args: [...version.nodeFlags(name), ...profiling(name), `${name}/main.ts`],
      cwd: version.root,
      env: {
        ...version.allocatorSettings(name),
        ...env,
        WEIR_PORT: String(ownPort),
        WEIR_DATABASE_URL: proxied(weirsUrl),
        ...(outboxUrl && { WEIR_OUTBOXES: `bench=${proxied(outboxUrl)}` }),
      },
      logFile: join(folder, `${name}-${ownPort}.log`),
    });
    stack.defer(() => child.stop());
    return child;
  };
  if (!serve) await promisify(execFile)(process.execPath, ["workers/setup.ts"], { cwd: version.root, env });
  const server = await start(serve ? "serve" : "server");
  const workers = serve ? server : await start("workers");
  await Promise.all([untilReady(port, ""), untilReady(workersPort, "")]);
  const ports = [port];
  while (ports.length < servers) {
    const next = await freePort();
    await start("server", next);
    await untilReady(next, "");
    ports.push(next);
  }
  const client = new pg.Client(env.WEIR_DATABASE_URL);
  await client.connect();
  stack.defer(() => client.end());
  const token = await benchToken(secret);
  const query = async (text: string): Promise<unknown> =>
    (await client.query<[unknown]>({ text, rowMode: "array" })).rows[0]?.[0];
  const dataFolder = String(await query("show data_directory"));
  const pids = {
    server: server.pid,
    ...(!serve && { workers: workers.pid }),
    postgres: Number.parseInt(readFileSync(join(dataFolder, "postmaster.pid"), "utf8")),
    ...(proxy && { proxy: proxy.pid }),
    ...(broker?.pid !== undefined && { kafka: broker.pid }),
  };
  const owned = stack.move();
  return {
    port,
    ports,
    token,
    server,
    workers,
    clients: createClients(`http://127.0.0.1:${port}`, token),
    databaseUrl: env.WEIR_DATABASE_URL,
    outboxUrl,
    takeRoundTrips: async () => ((await proxy?.ask()) ?? {}) as RoundTrips,
    cpuSeconds: () =>
      Object.fromEntries(Object.entries(pids).map(([name, pid]) => [name, treeCpuSeconds(pid)])),
    mebibytes: () =>
      Object.fromEntries(Object.entries(pids).map(([name, pid]) => [name, treeMebibytes(pid)])),
    query,
    count: async (text) => Number(await query(text)),
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

async function startPooler(url: string): Promise<PgBouncer> {
  // Importing it prints a notice if PgBouncer is not installed.
  const { startPgBouncer } = await import("../../test/support/postgres/pgbouncer.ts");
  return await startPgBouncer(url, { pool_mode: "session", default_pool_size: 60 });
}
