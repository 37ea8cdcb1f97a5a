import { randomBytes, randomInt } from "node:crypto";
import { chmodSync, copyFileSync, globSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { SignJWT } from "jose";
import { OUTBOX_INSTALL_SQL } from "#core/outbox/install-sql.ts";
import { loadConfig } from "#runtime/config.ts";
import { type EventLogKind } from "#runtime/settings/event-log/kind.ts";
import { describeExit, untilReady, type Child } from "../../dev/process/child.ts";
import { cacheFolder, fetchKafkaJars } from "../../dev/broker/jars.ts";
import { startKafka } from "../../dev/broker/kafka.ts";
import { freePort } from "../../dev/process/ports.ts";
import { postgresBinaries } from "../../dev/database/binaries.ts";
import { postgresOwner } from "../../dev/database/owner.ts";
import { type PostgresOptions, postgresUrl, startPostgres } from "../../dev/database/postgres.ts";
import { environment } from "../support/programs/launcher.ts";
import { openCluster } from "../support/kafka/cluster-fixture.ts";
import { type OwnBroker, startOwnCluster } from "../support/kafka/own-broker.ts";
import { startLocalOpenSearch } from "../support/local-services.ts";
import { type SCRIPTS, startProcess } from "../support/process.ts";
import { startBalancer } from "./balancer.ts";
import { type ConnectionFault, isConnectionFault, startFaultyConnections } from "./connections.ts";
import { freeze } from "../support/kills.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { startReplicatedPostgres } from "./standby.ts";

/** The nodes of a platform with the `opensearch` option. */
export const NODES = ["OpenSearch 1", "OpenSearch 2", "OpenSearch 3"] as const;
/** A part that can be killed, a {@link ClusterFault} or a {@link ConnectionFault}. */
export type Part = OwnPart | (typeof NODES)[number] | ClusterFault | ConnectionFault;
/** What only a platform with the `replicated` option can suffer. "primary" is a kill of PostgreSQL with a failover. */
type ClusterFault = "frozen broker" | "stalled standby" | "primary";
type OwnPart = (typeof STOP_ORDER)[number];

const STOP_ORDER = [
  "second server",
  "second worker",
  "server",
  "worker",
  "broker",
  "PostgreSQL",
  "application PostgreSQL",
] as const;

const SERVER_OF: Partial<Record<OwnPart, OwnPart>> = { worker: "server", "second worker": "second server" };

const BROKER_SETTINGS = {
  // Otherwise the broker that was hit last would lead nothing.
  "auto.leader.rebalance.enable": "true",
  "leader.imbalance.check.interval.seconds": "5",
  // A killed broker reads its open segments before it starts.
  "log.segment.bytes": "4194304",
};

/** A dedicated Weir. Its broker, PostgreSQL, server and worker are processes that can be killed and restarted. */
export interface Platform extends AsyncDisposable {
  readonly baseUrl: string;
  readonly databaseUrl: string;
  /** The application's database, which runs only with the `outbox` option. */
  readonly applicationUrl: string;
  /** The URLs of the OpenSearch nodes, which run only with the `opensearch` option. */
  readonly nodeUrls: readonly string[];
  /** `host:port` of each broker, with commas between them. Empty if the event log is in PostgreSQL. */
  readonly brokers: string;
  readonly token: string;
  /** The environment of the servers and workers. */
  readonly env: NodeJS.ProcessEnv;
  /**
   * Kills a part with SIGKILL, like a machine failure, and restarts it. Of three brokers, it takes each in turn. Resolves once
   * the part is serving, and its replicas are in sync. Throws if the part had exited by itself.
   */
  killAndRestart(part: Part): Promise<void>;
  /** Stops the worker and starts one with these additional settings. Resolves once it is serving. */
  restartWorker(env: Readonly<Record<string, string>>): Promise<void>;
  /** Stops every server and worker, and starts them again after `work`. */
  whileStopped<T>(work: () => Promise<T>): Promise<T>;
  /** Copies the logs of the processes to a folder that outlasts the platform, and returns its path. */
  saveLogs(): string;
  /** The process id of a part. */
  pid(part: OwnPart): number;
}

export interface PlatformOptions {
  /** Additional settings for the server and the worker. */
  readonly env?: Readonly<Record<string, string>>;
  /** Whether to start a second PostgreSQL for an application, and relay its outbox. */
  readonly outbox?: boolean;
  /** Whether to store events in an OpenSearch cluster of three nodes, with a shard for each and one replica. */
  readonly opensearch?: boolean;
  readonly secondWorker?: boolean;
  /** With "postgres" there is no broker, but two servers behind `baseUrl`, and two workers. Default "kafka". */
  readonly eventLog?: EventLogKind | undefined;
  /** Whether to run two servers and two workers on three brokers or, without Kafka, on a PostgreSQL with a synchronous standby. */
  readonly replicated?: boolean;
  /** Whether each server is a `weir serve`, which a fault of its worker then hits too. */
  readonly serve?: boolean;
  /** Whether Weir reaches PostgreSQL through a proxy, which a {@link ConnectionFault} needs. */
  readonly proxied?: boolean;
  /** Additional settings for each PostgreSQL. */
  readonly postgresSettings?: Readonly<Record<string, string>>;
}

/** Starts the platform in a temporary folder on free ports. Disposing of it stops everything and removes the folder. */
export async function startPlatform(options: PlatformOptions = {}): Promise<Platform> {
  await using stack = new AsyncDisposableStack();
  const folder = mkdtempSync(join(tmpdir(), "weir-faults-"));
  stack.defer(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));
  const user = postgresOwner();
  if (user !== undefined) chmodSync(folder, 0o711);
  const cluster =
    options.opensearch === true ? await startLocalOpenSearch(folder, { size: NODES.length }) : undefined;
  stack.defer(() => cluster?.stop());
  const nodeUrls = cluster?.nodes.map(({ url }) => url) ?? [];
  const [port, workersPort, secondPort, kafkaPort, controllerPort, postgresPort, applicationPort] = [
    await freePort(),
    await freePort(),
    await freePort(),
    await freePort(),
    await freePort(),
    await freePort(),
    await freePort(),
  ];
  const hasKafka = options.eventLog !== "postgres";
  const secondServerPort = await freePort();
  const isReplicated = options.replicated === true;
  const isPaired = isReplicated || !hasKafka;
  const front = isPaired ? stack.use(await startBalancer([port, secondServerPort])).port : port;
  const kafka =
    isReplicated && hasKafka
      ? stack.use(openCluster(stack.use(await startOwnCluster(BROKER_SETTINGS))))
      : undefined;
  const password = randomBytes(16).toString("hex");
  const secret = randomBytes(32).toString("hex");
  const binaries = await postgresBinaries(user, join(tmpdir(), "weir-postgresql"));
  const databaseUrl = postgresUrl(postgresPort, password, "postgres");
  const applicationUrl = postgresUrl(applicationPort, password, "postgres");
  const link = options.proxied === true ? stack.use(await startFaultyConnections(databaseUrl)) : undefined;
  const env = {
    ...environment(),
    WEIR_KAFKA_CLIENT: process.env["WEIR_KAFKA_CLIENT"] ?? "",
    WEIR_PORT: String(port),
    WEIR_WORKERS_PORT: String(workersPort),
    WEIR_KAFKA_BROKERS:
      kafka?.nodes.map(({ address }) => address).join() ?? (hasKafka ? `127.0.0.1:${kafkaPort}` : ""),
    // The default is lower while a broker is missing.
    ...(kafka && { WEIR_TOPIC_REPLICATION: "3" }),
    WEIR_DATABASE_URL: link?.url ?? databaseUrl,
    WEIR_JWT_ALGORITHM: "HS256",
    WEIR_JWT_SECRET: secret,
    WEIR_LOG_FORMAT: "json",
    WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
    WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
    WEIR_STOP_DELAY: "0s",
    ...(options.outbox === true && { WEIR_OUTBOXES: `shop=${applicationUrl}` }),
    ...(cluster && { WEIR_OPENSEARCH_URL: nodeUrls.join(), WEIR_OPENSEARCH_SHARDS: String(NODES.length) }),
    ...options.env,
  };
  let workerEnv = {};
  const node = (logName: string, name: keyof typeof SCRIPTS, own = {}): Promise<Child> =>
    startProcess(name, { env: { ...env, ...own }, logFile: join(folder, `${logName}.log`) });
  const served = async (child: Child, at: number): Promise<Child> => {
    await untilReady(child, () => respondsOk(`http://127.0.0.1:${at}/healthz`), { timeoutMs: 120_000 });
    return child;
  };
  const postgres = (name: string, at: number): PostgresOptions => ({
    binaries,
    dataDir: join(folder, name),
    logFile: join(folder, `${name}.log`),
    port: at,
    password,
    user,
    settings: options.postgresSettings ?? {},
  });
  const pair =
    isReplicated && !hasKafka
      ? stack.use(await startReplicatedPostgres(postgres("postgres", postgresPort)))
      : undefined;
  const isServe = options.serve === true;
  const script = isServe ? "serve" : "server";
  const processOf = (part: OwnPart): OwnPart => (isServe ? (SERVER_OF[part] ?? part) : part);
  const start: Record<OwnPart, () => Promise<Child>> = {
    server: async () => served(await node("server", script), port),
    worker: async () => served(await node("worker", "workers", workerEnv), workersPort),
    "second worker": async () =>
      served(await node("second-worker", "workers", { WEIR_WORKERS_PORT: String(secondPort) }), secondPort),
    "second server": async () =>
      served(
        await node("second-server", script, {
          WEIR_PORT: String(secondServerPort),
          WEIR_WORKERS_PORT: String(secondPort),
        }),
        secondServerPort,
      ),
    async broker() {
      const jars = await fetchKafkaJars(cacheFolder(), { say: () => {} });
      return startKafka({
        jars,
        dataDir: join(folder, "kafka"),
        logDir: folder,
        port: kafkaPort,
        controllerPort,
      });
    },
    PostgreSQL: () => startPostgres(postgres("postgres", postgresPort)),
    "application PostgreSQL": () => startPostgres(postgres("application", applicationPort)),
  };

  const running = new Map<OwnPart, Child>();
  const begin = async (part: OwnPart): Promise<void> => {
    running.set(part, await start[part]());
  };
  const stopAll = async (): Promise<void> => {
    for (const part of STOP_ORDER) await running.get(part)?.stop();
  };
  stack.defer(stopAll);
  await Promise.all([hasKafka && !kafka && begin("broker"), !pair && begin("PostgreSQL")]);
  if (options.outbox === true) {
    await begin("application PostgreSQL");
    await queryOnce(applicationUrl, OUTBOX_INSTALL_SQL);
  }
  await link?.createRole();
  const setup = await node("setup", "setup");
  const exit = await setup.exited;
  if (exit.code !== 0) throw new Error(describeExit(setup));
  await Promise.all([
    begin("server"),
    !isServe && begin("worker"),
    isPaired && begin("second server"),
    !isServe && (isPaired || options.secondWorker === true) && begin("second worker"),
  ]);

  let turn = 0;
  async function hitBroker(fault: (broker: OwnBroker) => Promise<void>): Promise<void> {
    await fault(kafka!.nodes[turn++ % kafka!.nodes.length]!);
    await kafka!.untilInSync(loadConfig(["topics"], {}).topics.events);
  }

  const owned = stack.move();
  return {
    baseUrl: `http://127.0.0.1:${front}`,
    databaseUrl,
    applicationUrl,
    nodeUrls,
    env,
    brokers: env.WEIR_KAFKA_BROKERS,
    token: await new SignJWT({
      scope:
        "events.write events.read events.erase admin.read subscriptions.read subscriptions.write deliveries.pull",
    })
      .setProtectedHeader({ alg: "HS256" })
      .setSubject("faults")
      .setIssuedAt()
      .setExpirationTime("7d")
      .sign(Buffer.from(secret)),
    async killAndRestart(part) {
      if (isNode(part)) {
        const member = cluster!.nodes[NODES.indexOf(part)]!;
        await member.kill();
        return await member.start();
      }
      // Some freezes outlast a broker's session of 3 seconds, so that it wakes up as a leader that has been replaced.
      if (part === "frozen broker") return await hitBroker(({ pid }) => freeze(pid, randomInt(500, 5_000)));
      if (part === "broker" && kafka)
        return await hitBroker((broker) => broker.kill().then(() => broker.start()));
      if (part === "stalled standby") return await pair!.stall(randomInt(500, 3_000));
      if (isConnectionFault(part))
        return await link!.cause(part, [port, secondServerPort, workersPort, secondPort]);
      if (part === "primary") return await pair!.failOver(1_000);
      if (part === "PostgreSQL" && pair) return await pair.restart();
      const child = running.get(processOf(part))!;
      if (child.exit() !== undefined) throw new Error(describeExit(child));
      child.kill();
      await child.exited;
      // A killed PostgreSQL's backends hold its shared memory until they notice.
      for (let attempt = 1; ; attempt++) {
        try {
          return await begin(processOf(part));
        } catch (error) {
          if (attempt === 20) throw error;
          await sleep(250);
        }
      }
    },
    async restartWorker(own) {
      await running.get("worker")?.stop();
      workerEnv = own;
      await begin("worker");
    },
    async whileStopped(work) {
      const parts = [...running.keys()].filter((part) => /server|worker/.test(part));
      await Promise.all(parts.map((part) => running.get(part)!.stop()));
      const result = await work();
      await Promise.all(parts.map(begin));
      return result;
    },
    saveLogs() {
      const saved = mkdtempSync(join(tmpdir(), "weir-fault-logs-"));
      for (const name of globSync("*.log", { cwd: folder }))
        copyFileSync(join(folder, name), join(saved, name));
      return saved;
    },
    pid: (part) => running.get(processOf(part))!.pid,
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

function isNode(part: Part): part is (typeof NODES)[number] {
  return NODES.some((each) => each === part);
}

async function respondsOk(url: string): Promise<boolean> {
  try {
    return (await fetch(url, { signal: AbortSignal.timeout(1_000) })).ok;
  } catch {
    return false;
  }
}
