import { randomBytes } from "node:crypto";
import { chmodSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { SignJWT } from "jose";
import { OUTBOX_INSTALL_SQL } from "#core/outbox/install-sql.ts";
import { type EventLogKind } from "#runtime/settings/kafka/connection.ts";
import { describeExit, untilReady, type Child } from "../../dev/process/child.ts";
import { cacheFolder, fetchKafkaJars } from "../../dev/broker/jars.ts";
import { startKafka } from "../../dev/broker/kafka.ts";
import { freePort } from "../../dev/process/ports.ts";
import { postgresBinaries } from "../../dev/database/binaries.ts";
import { postgresOwner } from "../../dev/database/owner.ts";
import { postgresUrl, startPostgres } from "../../dev/database/postgres.ts";
import { environment } from "../dev/launcher.ts";
import { startLocalOpenSearch } from "../support/local-services.ts";
import { type SCRIPTS, startProcess } from "../support/process.ts";
import { startBalancer } from "./balancer.ts";
import { queryOnce } from "./query.ts";

/** The parts that every platform has. */
export const PARTS = ["server", "worker", "broker", "PostgreSQL"] as const;
/** The nodes of a platform with the `opensearch` option. */
export const NODES = ["OpenSearch 1", "OpenSearch 2", "OpenSearch 3"] as const;
/** A part that can be killed. */
export type Part = OwnPart | (typeof NODES)[number];
type OwnPart = (typeof PARTS)[number] | "second server" | "second worker" | "application PostgreSQL";

/** A dedicated Weir. Its broker, PostgreSQL, server and worker are processes that can be killed and restarted. */
export interface Platform extends AsyncDisposable {
  readonly baseUrl: string;
  readonly databaseUrl: string;
  /** The application's database, which runs only with the `outbox` option. */
  readonly applicationUrl: string;
  /** The URLs of the OpenSearch nodes, which run only with the `opensearch` option. */
  readonly nodeUrls: readonly string[];
  /** `host:port` of the broker. Empty if the event log is in PostgreSQL. */
  readonly brokers: string;
  readonly token: string;
  /** Kills a part with SIGKILL, like a machine failure, and restarts it. Resolves once it is serving. */
  killAndRestart(part: Part): Promise<void>;
  /** Stops the worker and starts one with these additional settings. Resolves once it is serving. */
  restartWorker(env: Readonly<Record<string, string>>): Promise<void>;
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
  const front = hasKafka ? port : stack.use(await startBalancer([port, secondServerPort])).port;
  const password = randomBytes(16).toString("hex");
  const secret = randomBytes(32).toString("hex");
  const binaries = await postgresBinaries(user, join(tmpdir(), "weir-postgresql"));
  const databaseUrl = postgresUrl(postgresPort, password, "postgres");
  const applicationUrl = postgresUrl(applicationPort, password, "postgres");
  const env = {
    ...environment(),
    WEIR_KAFKA_CLIENT: process.env["WEIR_KAFKA_CLIENT"] ?? "",
    WEIR_PORT: String(port),
    WEIR_WORKERS_PORT: String(workersPort),
    WEIR_KAFKA_BROKERS: hasKafka ? `127.0.0.1:${kafkaPort}` : "",
    WEIR_DATABASE_URL: databaseUrl,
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
  const postgres = (name: string, at: number): Promise<Child> =>
    startPostgres({
      binaries,
      dataDir: join(folder, name),
      logFile: join(folder, `${name}.log`),
      port: at,
      password,
      user,
      settings: options.postgresSettings ?? {},
    });
  const start: Record<OwnPart, () => Promise<Child>> = {
    server: async () => served(await node("server", "server"), port),
    worker: async () => served(await node("worker", "workers", workerEnv), workersPort),
    "second worker": async () =>
      served(await node("second-worker", "workers", { WEIR_WORKERS_PORT: String(secondPort) }), secondPort),
    "second server": async () =>
      served(
        await node("second-server", "server", { WEIR_PORT: String(secondServerPort) }),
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
    PostgreSQL: () => postgres("postgres", postgresPort),
    "application PostgreSQL": () => postgres("application", applicationPort),
  };

  const running = new Map<OwnPart, Child>();
  const begin = async (part: OwnPart): Promise<void> => {
    running.set(part, await start[part]());
  };
  const stopAll = async (): Promise<void> => {
    for (const part of ["second server", "second worker", ...PARTS, "application PostgreSQL"] as const)
      await running.get(part)?.stop();
  };
  stack.defer(stopAll);
  await Promise.all([hasKafka && begin("broker"), begin("PostgreSQL")]);
  if (options.outbox === true) {
    await begin("application PostgreSQL");
    await queryOnce(applicationUrl, OUTBOX_INSTALL_SQL);
  }
  const setup = await node("setup", "setup");
  const exit = await setup.exited;
  if (exit.code !== 0) throw new Error(describeExit(setup));
  await Promise.all([begin("server"), begin("worker")]);
  if (options.secondWorker === true || !hasKafka) await begin("second worker");
  if (!hasKafka) await begin("second server");

  const owned = stack.move();
  return {
    baseUrl: `http://127.0.0.1:${front}`,
    databaseUrl,
    applicationUrl,
    nodeUrls,
    brokers: env.WEIR_KAFKA_BROKERS,
    token: await new SignJWT({
      scope: "events.write events.read admin.read subscriptions.read subscriptions.write",
    })
      .setProtectedHeader({ alg: "HS256" })
      .setSubject("faults")
      .setIssuedAt()
      .setExpirationTime("2h")
      .sign(Buffer.from(secret)),
    async killAndRestart(part) {
      if (isNode(part)) {
        const member = cluster!.nodes[NODES.indexOf(part)]!;
        await member.kill();
        return await member.start();
      }
      const child = running.get(part);
      child?.kill();
      await child?.exited;
      // A killed PostgreSQL's backends hold its shared memory until they notice.
      for (let attempt = 1; ; attempt++) {
        try {
          return await begin(part);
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
    pid: (part) => running.get(part)!.pid,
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
