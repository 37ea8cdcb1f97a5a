import { randomBytes } from "node:crypto";
import { chmodSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { cacheFolder, fetchKafkaJars } from "../../dev/broker/jars.ts";
import { startKafka } from "../../dev/broker/kafka.ts";
import { type OpenSearchOptions, startOpenSearch } from "../../dev/search/node.ts";
import { type Distribution, fetchOpenSearch, findOpenSearchJava } from "../../dev/search/runtime.ts";
import { type Child } from "../../dev/process/child.ts";
import { freePort } from "../../dev/process/ports.ts";
import { postgresBinaries } from "../../dev/database/binaries.ts";
import { canEnter, postgresOwner } from "../../dev/database/owner.ts";
import { postgresUrl, startPostgres } from "../../dev/database/postgres.ts";

/**
 * Delays the test broker's retention by a day. Tests write records with old timestamps, which Kafka would otherwise
 * delete 30 seconds after startup and then every five minutes, read or not.
 */
export const TEST_BROKER_SETTINGS = { "log.initial.task.delay.ms": "86400000" } as const;

/** The settings of a PostgreSQL that no test kills. `weir doctor` reports them as a problem. */
export const NOT_DURABLE = { fsync: "off", full_page_writes: "off" } as const;

/** The settings of the PostgreSQL that a run's files share. */
export const TEST_POSTGRES_SETTINGS: Readonly<Record<string, string>> = {
  ...NOT_DURABLE,
  max_connections: "600",
};

/** A service that runs as a local process. */
export interface LocalService {
  readonly stop: () => Promise<void>;
}

/** Starts a broker with all its data in the folder. The address is `host:port`. */
export async function startLocalKafka(
  folder: string,
): Promise<LocalService & { readonly address: string; readonly pid: number }> {
  const jars = await fetchKafkaJars(cacheFolder(), {
    say: (line) => process.stderr.write(`${line}\n`),
  });
  const [port, controllerPort] = [await freePort(), await freePort()];
  const child = await startKafka({
    jars,
    dataDir: join(folder, "kafka"),
    logDir: folder,
    port,
    controllerPort,
    settings: TEST_BROKER_SETTINGS,
  });
  return { address: `127.0.0.1:${port}`, pid: child.pid, stop: () => child.stop() };
}

/** A PostgreSQL that runs as a local process. */
export interface LocalPostgres extends LocalService {
  /** The superuser URL of one of its databases. */
  readonly urlOf: (database: string) => string;
  /** Kills it, and resolves when it has exited. */
  readonly kill: () => Promise<void>;
  /** Starts it again, on the same data. */
  readonly start: () => Promise<void>;
}

/**
 * Starts a PostgreSQL with all its data in the folder, which PostgreSQL's user must be able to access. `settings`
 * override the defaults, in which fsync is on. If the folder already has data, pass its password.
 */
export async function startLocalPostgres(
  folder: string,
  settings: Readonly<Record<string, string>> = {},
  password: string = randomBytes(16).toString("hex"),
): Promise<LocalPostgres> {
  const user = postgresOwner();
  const port = await freePort();
  const options = {
    binaries: await postgresBinaries(user, folder),
    dataDir: join(folder, "postgres"),
    logFile: join(folder, "postgres.log"),
    port,
    password,
    user,
    settings,
  };
  let child = await startPostgres(options);
  return {
    urlOf: (database) => postgresUrl(port, password, database),
    stop: () => child.stop(),
    async kill() {
      child.kill();
      await child.exited;
    },
    async start() {
      child = await startPostgres(options);
    },
  };
}

/** Starts a PostgreSQL with fsync on, unlike the run's. `url` is the superuser's. Disposal also removes its files. */
export async function startDurablePostgres(): Promise<AsyncDisposable & { readonly url: string }> {
  await using stack = new AsyncDisposableStack();
  const { folder, remove } = createServiceFolder("weir-durable-");
  stack.defer(remove);
  const { urlOf, stop } = await startLocalPostgres(folder);
  stack.defer(stop);
  const owned = stack.move();
  return { url: urlOf("postgres"), [Symbol.asyncDispose]: () => owned.disposeAsync() };
}

/** A node of a local OpenSearch cluster. */
export interface LocalOpenSearchNode {
  readonly url: string;
  readonly pid: number;
  /** Kills it, and resolves when it has exited. */
  readonly kill: () => Promise<void>;
  /** Starts it again, on the same data. */
  readonly start: () => Promise<void>;
}

/** Starts a cluster with all its data in the folder, which PostgreSQL's user must be able to access. */
export async function startLocalOpenSearch(
  folder: string,
  {
    size = 1,
    distribution,
    ...options
  }: Pick<OpenSearchOptions, "jvmOptions" | "settings" | "configFiles"> & {
    readonly size?: number;
    readonly distribution?: Distribution;
  } = {},
): Promise<LocalService & { readonly nodes: readonly LocalOpenSearchNode[] }> {
  const say = (line: string): void => void process.stderr.write(`${line}\n`);
  const runtime = await fetchOpenSearch(cacheFolder(), findOpenSearchJava(), { say }, distribution);
  const first = await freePort(2 * size);
  const members = Array.from({ length: size }, (_, at) => ({
    name: `opensearch-${at + 1}`,
    port: first + 2 * at,
    transportPort: first + 2 * at + 1,
  }));
  const cluster = {
    "discovery.seed_hosts": members.map(({ transportPort }) => `127.0.0.1:${transportPort}`),
    "cluster.initial_cluster_manager_nodes": members.map(({ name }) => name),
  };
  const children = new Map<string, Child>();
  const nodes = members.map(({ name, ...ports }) => ({
    url: `http://127.0.0.1:${ports.port}`,
    get pid() {
      return children.get(name)!.pid;
    },
    async kill() {
      children.get(name)?.kill();
      await children.get(name)?.exited;
    },
    async start() {
      const discovery = size === 1 ? undefined : { ...cluster, "node.name": name };
      const paths = { folder: join(folder, name), logFile: join(folder, `${name}.log`) };
      children.set(name, await startOpenSearch({ ...options, runtime, discovery, ...ports, ...paths }));
    },
  }));
  const stop = async (): Promise<void> => void (await Promise.all(nodes.map((node) => node.kill())));
  for (const outcome of await Promise.allSettled(nodes.map((node) => node.start()))) {
    if (outcome.status === "fulfilled") continue;
    await stop();
    throw outcome.reason;
  }
  return { nodes, stop };
}

/** Creates a temporary folder that PostgreSQL's user can access, even if TMPDIR is private. */
export function createServiceFolder(prefix: string): {
  readonly folder: string;
  readonly remove: () => void;
} {
  const user = postgresOwner();
  const parent = [tmpdir(), "/var/tmp"].find((each) => user === undefined || canEnter(user, each));
  if (parent === undefined)
    throw new Error(`PostgreSQL's user can access neither ${tmpdir()} nor /var/tmp: set TMPDIR.`);
  const folder = mkdtempSync(join(parent, prefix));
  chmodSync(folder, 0o711);
  return { folder, remove: () => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }) };
}
