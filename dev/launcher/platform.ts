import { dirname, join } from "node:path";

import { HOUR_MS } from "#core/time-units.ts";
import { IS_CLONE } from "#runtime/installation.ts";
import { describeExit, startChild, untilExited, untilReady, type Child } from "../process/child.ts";
import { buildConsole } from "./console.ts";
import { root, workingFolder } from "./data-folder.ts";
import { keepLog, type LocalLog } from "./event-log.ts";
import { nodeFlags } from "./node-flags.ts";
import { isServing } from "./http-probe.ts";
import { type Journal } from "../process/journal.ts";
import { startKafkaInDocker } from "../broker/docker.ts";
import { fetchKafkaJars } from "../broker/jars.ts";
import { type KafkaRuntime } from "../broker/choose-runtime.ts";
import { startKafka } from "../broker/kafka.ts";
import { rememberedPorts } from "../process/ports.ts";
import { choosePostgresLocation } from "../database/location.ts";
import { POSTGRES_DATABASE, postgresUrl, startPostgres } from "../database/postgres.ts";
import { LAUNCHER_SETTINGS } from "../database/settings.ts";
import { canEnter } from "../database/owner.ts";
import { startOpenSearch } from "../search/node.ts";
import { fetchOpenSearch, type OpenSearchJava } from "../search/runtime.ts";
import { type Progress } from "./progress.ts";
import { type ExternalService, untilReached } from "./external-service.ts";
import { type Supervisor } from "./supervisor.ts";
import { hasLine } from "../process/log-tail.ts";
import { limitWait } from "../process/wait-limit.ts";
import { workersStatus } from "./workers-status.ts";

const READY_TIMEOUT_MS = 60_000;
/** A set-up command is idle while the database works for it, and has shorter limits of its own on a service that is down. */
const SET_UP_TIMEOUT_MS = HOUR_MS;

/** How long to wait for the roles once the workers respond. A slower role should not hold up everything else. */
const ROLES_TIMEOUT_MS = 20_000;

/** The log message, in any format, that shows that the server or workers have started and bound their ports. */
const STARTED = /\bStarted\b/;

/** Options for starting all of Weir on this machine. */
export interface PlatformOptions {
  readonly dataFolder: string;
  /** The cache for downloads. */
  readonly cache: string;
  readonly eventLog: LocalLog;
  /** Set if a local OpenSearch node keeps the events. */
  readonly openSearch: OpenSearchJava | undefined;
  /** Whether to move the events from PostgreSQL to OpenSearch first. */
  readonly movesEvents: boolean;
  /** Whether the console's pages reload themselves after a rebuild. */
  readonly reloadsConsole: boolean;
  /** The services that the operator provides. */
  readonly external: readonly ExternalService[];
  /** The environment for the server and workers, without the addresses of the services started here. */
  readonly env: NodeJS.ProcessEnv;
  /** The server's base URL. */
  readonly url: string;
  /** The workers' base URL. */
  readonly workersUrl: string;
  /** Ports on 127.0.0.1, from {@link choosePorts}. */
  readonly ports: PlatformPorts;
  /** Whether the log level includes the "Started" message. */
  readonly logsInfo: boolean;
  readonly supervisor: Supervisor;
  readonly progress: Progress;
  readonly journal: Journal;
}

const PORTS = [
  "postgres",
  "kafka",
  "kafkaController",
  "workers",
  "openSearch",
  "openSearchTransport",
] as const;
type PlatformPorts = Readonly<Record<(typeof PORTS)[number], number>>;

/** Chooses free ports for the internal services, avoiding the ports named in the settings. */
export function choosePorts(dataFolder: string, named: readonly number[]): Promise<PlatformPorts> {
  return rememberedPorts(join(dataFolder, "ports.json"), PORTS, named);
}

/** A script of Weir, and its arguments. */
type Entry = readonly [script: string, ...args: string[]];

/** A running Weir. */
export interface Platform {
  /** The environment that the server and workers were started with. */
  readonly env: NodeJS.ProcessEnv;
  /** The problems that worker roles report. Everything else still works. */
  readonly problems: readonly string[];
  /** Starts the server and workers again after they have stopped, and returns the problems that roles then report. */
  readonly startAgain: () => Promise<readonly string[]>;
}

/**
 * Starts the services, runs the migrations, creates the topics, installs an outbox, and starts the server and workers. Resolves
 * once the server is ready and each worker role has started or reported why it cannot.
 */
export async function startPlatform(options: PlatformOptions): Promise<Platform> {
  const { supervisor, progress, ports, external, eventLog } = options;
  const env = { ...options.env };
  for (const service of external) {
    await untilReached(service, { say: progress.say, signal: supervisor.signal });
    // The terminal may still have the settings of a production installation.
    progress.say(`using the ${service.name} in ${service.setting}, and starting none of its own`);
  }

  const services: ((signal: AbortSignal) => Promise<Child>)[] = [];
  let nodeParent = options.dataFolder;
  if (!external.some(({ name }) => name === "PostgreSQL")) {
    const location = await choosePostgresLocation(options.dataFolder);
    if (location.isFallback)
      progress.say(
        `PostgreSQL's user cannot access ${options.dataFolder}, so its data is in ${location.dataDir}`,
      );
    if (location.isFallback) nodeParent = dirname(location.dataDir);
    if (location.isPasswordNew)
      progress.say(`PostgreSQL's password was lost, so a new one is set for the data in ${location.dataDir}`);
    env["WEIR_DATABASE_URL"] = postgresUrl(ports.postgres, location.password, POSTGRES_DATABASE);
    const logFile = join(options.dataFolder, "log", "postgres.log");
    const postgres = { ...location, logFile, port: ports.postgres, journal: options.journal };
    services.push((signal) =>
      progress.step(
        () => startPostgres({ ...postgres, settings: LAUNCHER_SETTINGS, signal }),
        () => `PostgreSQL 18 at 127.0.0.1:${ports.postgres}`,
        "PostgreSQL",
      ),
    );
  }
  if (eventLog.kind === "kafka" && eventLog.runtime !== undefined) {
    const { runtime } = eventLog;
    env["WEIR_KAFKA_BROKERS"] = `127.0.0.1:${ports.kafka}`;
    services.push((signal) =>
      progress.step(
        () => startBroker(options, runtime, signal),
        () => `Kafka 4.4 at 127.0.0.1:${ports.kafka}`,
        "Kafka",
      ),
    );
  }
  if (options.openSearch !== undefined) {
    const java = options.openSearch;
    env["WEIR_OPENSEARCH_URL"] = `http://127.0.0.1:${ports.openSearch}`;
    env["WEIR_OPENSEARCH_REPLICAS"] = "0";
    services.push((signal) =>
      progress.step(
        () => startNode(options, java, nodeParent, signal),
        () => `OpenSearch 3.6 at 127.0.0.1:${ports.openSearch}`,
        "OpenSearch",
      ),
    );
  }
  await supervisor.start(...services);
  // The same build has the portal, which is served even if the console is off.
  if (IS_CLONE)
    await progress.step(
      () =>
        buildConsole({
          journal: options.journal,
          signal: supervisor.signal,
          reloads: options.reloadsConsole,
        }),
      () => "console ready",
      "the console's build",
    );

  if (eventLog.kind === "kafka" && eventLog.isMovedFirst)
    await progress.step(
      () => moveLog(options, env),
      () => "event log moved to Kafka",
      "the move of the event log",
    );
  if (options.movesEvents)
    await progress.step(
      async () => {
        // The move needs the migrations. This applies them, and then fails if there are events to move.
        await setUp(options, ["workers/setup.ts"], env).catch(() => supervisor.signal.throwIfAborted());
        for (const command of ["move", "clean"])
          await setUp(options, ["commands/store-move/main.ts", command, "--yes"], env);
      },
      () => "events moved to OpenSearch",
      "the move of the events",
    );
  await progress.step(
    async () => {
      await setUp(options, ["workers/setup.ts"], env);
      keepLog(options.dataFolder, eventLog.kind);
      if (!env["WEIR_OUTBOXES"]) env["WEIR_OUTBOXES"] = await installOutbox(options, env);
    },
    () => "database migrated, topics ready",
    "the migrations and topics",
  );
  if (options.env["WEIR_OUTBOXES"]) progress.say("WEIR_OUTBOXES is set, so it replaces the local outbox");
  const start = (): Promise<readonly string[]> => startServerAndWorkers(options, env);
  return { env, problems: await start(), startAgain: start };
}

async function startServerAndWorkers(
  options: PlatformOptions,
  env: NodeJS.ProcessEnv,
): Promise<readonly string[]> {
  const { supervisor, progress, url } = options;
  let problems: readonly string[] = [];
  let areRolesOverdue: ReturnType<typeof limitWait> | undefined;
  await supervisor.start(
    (signal) =>
      progress.step(
        () => startProcess(options, "server", env, () => isServing(`${url}/readyz`), signal),
        () => `server ready at ${url}`,
        "the server",
      ),
    (signal) =>
      progress.step(
        () => startProcess(options, "workers", env, haveRolesStarted, signal),
        () => (problems.length === 0 ? "workers ready" : "workers started with problems: see below"),
        "the workers",
      ),
  );
  return problems;

  async function haveRolesStarted({ pid }: Child): Promise<boolean> {
    const status = await workersStatus(options.workersUrl);
    if (status === undefined) return false;
    areRolesOverdue ??= limitWait({ timeoutMs: ROLES_TIMEOUT_MS });
    ({ problems } = status);
    return status.hasStarted || areRolesOverdue(pid) !== undefined;
  }
}

/** Starts generated traffic and the example in examples/demo. `env` must have WEIR_URL and WEIR_TOKEN. Weir outlives both. */
export async function startDemo(
  options: Pick<PlatformOptions, "dataFolder" | "journal" | "supervisor" | "progress">,
  env: NodeJS.ProcessEnv,
): Promise<void> {
  options.supervisor.tolerate(["demo", "demo-traffic"], ({ message }) =>
    options.progress.say(`Weir keeps running, but a part of the demo has stopped: ${message}`),
  );
  await options.supervisor.start(
    () => spawnEntry(options, "demo", ["examples/demo/main.ts"], env),
    () => spawnEntry(options, "demo-traffic", ["cli/weir.mjs", "generate", "--rate", "20"], env),
  );
}

async function startBroker(
  { dataFolder, journal, cache, progress, ports }: PlatformOptions,
  runtime: KafkaRuntime,
  signal: AbortSignal,
): Promise<Child> {
  const addresses = { port: ports.kafka, controllerPort: ports.kafkaController };
  const broker = { ...addresses, logDir: join(dataFolder, "log"), journal, signal };
  if (runtime === "docker")
    return startKafkaInDocker({ ...broker, dataDir: join(dataFolder, "kafka-docker") });
  const jars = await fetchKafkaJars(cache, { say: progress.say, journal, signal });
  return startKafka({ ...broker, jars, dataDir: join(dataFolder, "kafka") });
}

async function startNode(
  { dataFolder, journal, cache, progress, ports }: PlatformOptions,
  java: OpenSearchJava,
  parent: string,
  signal: AbortSignal,
): Promise<Child> {
  if (java.user !== undefined && !canEnter(java.user, parent))
    throw new Error(
      `OpenSearch's user (uid ${java.user.uid}) cannot access ${parent}: set WEIR_DEV_DATA_DIR to another folder.`,
    );
  return startOpenSearch({
    runtime: await fetchOpenSearch(cache, java, { say: progress.say, journal, signal }),
    folder: join(parent, "opensearch"),
    logFile: join(dataFolder, "log", "opensearch.log"),
    port: ports.openSearch,
    transportPort: ports.openSearchTransport,
    journal,
    signal,
  });
}

async function moveLog(options: PlatformOptions, env: NodeJS.ProcessEnv): Promise<void> {
  const onKafka = { ...env, WEIR_OPENSEARCH_URL: "" };
  // The move needs the migrations. This applies them, and then fails if an earlier start has moved the log already.
  await setUp(options, ["workers/setup.ts"], { ...onKafka, WEIR_KAFKA_BROKERS: "" }).catch(() =>
    options.supervisor.signal.throwIfAborted(),
  );
  await setUp(options, ["cli/weir.mjs", "log", "move", "--yes"], onKafka);
  keepLog(options.dataFolder, "kafka");
}

/** Installs an outbox in Weir's own database, and returns the WEIR_OUTBOXES that relays it. */
async function installOutbox(options: PlatformOptions, env: NodeJS.ProcessEnv): Promise<string> {
  const url = env["WEIR_DATABASE_URL"] ?? "";
  await setUp(options, ["cli/weir.mjs", "outbox", "install"], { ...env, WEIR_OUTBOX_URL: url });
  return `local=${url.replaceAll(",", "%2C")}`;
}

/** Runs a set-up command the way an operator would. */
async function setUp(options: PlatformOptions, entry: Entry, env: NodeJS.ProcessEnv): Promise<void> {
  const { signal } = options.supervisor;
  const child = await spawnEntry(options, "setup", entry, env);
  if ((await untilExited(child, { timeoutMs: SET_UP_TIMEOUT_MS, signal })).code === 0) return;
  const hints = options.external.map(
    ({ name, setting }) => `\n  ${name} is an external service, set by ${setting}.`,
  );
  throw new Error(describeExit(child) + hints.join(""));
}

async function startProcess(
  options: PlatformOptions,
  name: "server" | "workers",
  env: NodeJS.ProcessEnv,
  isUp: (child: Child) => Promise<boolean>,
  signal: AbortSignal,
): Promise<Child> {
  const child = await spawnEntry(options, name, [`${name}/main.ts`], env);
  // Another process may have taken the port since it was checked, and be the one that responds.
  const hasStarted = (): boolean => !options.logsInfo || hasLine(child.logFile, child.logStart, STARTED);
  const isReady = async (): Promise<boolean> => (await isUp(child)) && hasStarted();
  return untilReady(child, isReady, { timeoutMs: READY_TIMEOUT_MS, signal });
}

function spawnEntry(
  { dataFolder, journal }: Pick<PlatformOptions, "dataFolder" | "journal">,
  name: string,
  [script, ...args]: Entry,
  env: NodeJS.ProcessEnv,
): Promise<Child> {
  return startChild({
    name,
    command: process.execPath,
    args: [...nodeFlags(name), join(root, script), ...args],
    cwd: workingFolder,
    env,
    logFile: join(dataFolder, "log", `${name}.log`),
    journal,
  });
}
