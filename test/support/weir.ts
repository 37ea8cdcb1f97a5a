import { randomBytes, randomUUID } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { SignJWT } from "jose";

import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";
import { type EventLogKind } from "#runtime/settings/event-log/kind.ts";

import { type Child, untilReady } from "../../dev/process/child.ts";
import { createTestDatabase } from "./database.ts";
import { defaultEventLog, kafkaBrokers } from "./event-log.ts";
import { longestToken } from "./issuer.ts";
import { readMetrics } from "./metrics.ts";
import { startProcess } from "./process.ts";
import { RELAXED_LIMITS } from "./relaxed-limits.ts";
import { deleteTopics } from "./topic.ts";

/** Options for a suite's Weir. By default it gets new topics and a new database. */
export interface WeirOptions {
  /** Where the event log is. Default: Kafka if `brokers` is given, and otherwise {@link defaultEventLog}. */
  readonly eventLog?: EventLogKind;
  /** Brokers to use instead of the run's. Topics on them are not deleted. */
  readonly brokers?: string;
  /** A migrated database to use instead of a new one. It is not dropped. */
  readonly databaseUrl?: string;
  /** Additional settings, which override the harness's. */
  readonly env?: Readonly<Record<string, string>>;
  /** The checkout whose sources the server and workers run. Default: this one's bundle. */
  readonly root?: string;
  /** The Node.js that runs them. Default: the test's own. */
  readonly node?: string;
  /** Whether to start a worker process too. Default false. */
  readonly workers?: boolean;
  /** Whether `server` is a `weir serve`, which migrates and has workers of its own. Default false. */
  readonly serve?: boolean;
  /** What to wait for. Default "all". Use "listening" if a dependency is meant to be unavailable. */
  readonly until?: "all" | "listening";
}

/** A real server process with its own topics and database. */
export interface Weir extends AsyncDisposable {
  /** Such as "http://127.0.0.1:40123"; the same after a restart. */
  readonly baseUrl: string;
  readonly eventLog: EventLogKind;
  /** Empty if the event log is in PostgreSQL. */
  readonly brokers: string;
  readonly databaseUrl: string;
  /** The events topic, with three partitions. */
  readonly topic: string;
  readonly deadLetterTopic: string;
  /** The consumer group that stores events. */
  readonly group: string;
  readonly server: Child;
  /** Starts another worker process, which is stopped with the rest. `env` overrides the suite's settings, and `root` its checkout. */
  startWorker(env?: Readonly<Record<string, string>>, root?: string): Promise<Child>;
  /** Kills the server and restarts it at the same URL. Resolves once it is ready. `env` overrides the suite's settings. */
  restartServer(env?: Readonly<Record<string, string>>): Promise<void>;
  /** Signs a token that the server accepts. By default it is for alice, with every scope, for an hour. */
  token(claims?: {
    readonly scope?: string;
    readonly sub?: string;
    readonly lifetime?: string;
    /** Pads it to the longest length that the server accepts. */
    readonly isLongest?: boolean;
  }): Promise<string>;
  /** The server's metrics in the Prometheus text format, from its main port. */
  metrics(): Promise<string>;
  /** The lines of the server's log so far. */
  log(): readonly Readonly<Record<string, unknown>>[];
}

/** All scopes. */
export const ALL_SCOPES =
  "events.write events.read admin.read admin.write subscriptions.read subscriptions.write deliveries.pull types.write tenants.read tenants.write events.erase keys.read keys.write sources.read sources.write viewers.write";

const START_TIMEOUT_MS = 60_000;

/** Starts a Weir; disposing of it stops it and removes its topics, database and files. */
export async function startWeir(options: WeirOptions = {}): Promise<Weir> {
  await using stack = new AsyncDisposableStack();
  const { eventLog = options.brokers === undefined ? defaultEventLog() : "kafka", until = "all" } = options;
  const hasKafka = eventLog === "kafka";
  const brokers = hasKafka ? (options.brokers ?? kafkaBrokers()) : "";
  const isShared = hasKafka && options.brokers === undefined;
  const databaseUrl = options.databaseUrl ?? stack.use(await createTestDatabase()).url;
  const folder = mkdtempSync(join(tmpdir(), "weir-suite-"));
  stack.defer(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));
  const suite = randomUUID().slice(0, 8);
  const [topic, deadLetterTopic] = hasKafka
    ? [`test.events.${suite}`, `test.dlq.${suite}`]
    : [POSTGRES_TOPICS.events, POSTGRES_TOPICS.deadLetters];
  if (isShared) stack.defer(() => deleteTopics(brokers, [topic, deadLetterTopic]));

  const secret = options.env?.["WEIR_JWT_SECRET"] ?? randomBytes(32).toString("hex");
  const env = {
    PATH: process.env["PATH"],
    WEIR_LOG_FORMAT: "json",
    WEIR_KAFKA_BROKERS: brokers,
    WEIR_DATABASE_URL: databaseUrl,
    ...(hasKafka && { WEIR_TOPIC_EVENTS: topic, WEIR_TOPIC_DEAD_LETTERS: deadLetterTopic }),
    WEIR_TOPIC_EVENTS_PARTITIONS: "3",
    WEIR_TOPIC_DEAD_LETTERS_PARTITIONS: "1",
    WEIR_TOPIC_DELIVERY_RESULTS: "off",
    WEIR_TOPIC_DELIVERY_DEAD_LETTERS: "off",
    WEIR_TOPIC_DELIVERY_STATE: "off",
    WEIR_PERSIST_GROUP: `test.persist.${suite}`,
    WEIR_JWT_ALGORITHM: "HS256",
    WEIR_JWT_SECRET: secret,
    WEIR_STOP_DELAY: "0s",
    // Benchmarks keep the defaults.
    ...(process.env["VITEST"] !== undefined && RELAXED_LIMITS),
    ...options.env,
  };
  const run = (
    name: "serve" | "server" | "workers",
    own: Readonly<Record<string, string>>,
    logName: string = name,
    root: string | undefined = options.root,
  ): Promise<Child> =>
    startProcess(name, {
      root,
      node: options.node,
      env: { ...env, ...own },
      logFile: join(folder, `${logName}.log`),
      graceMs: 10_000,
    });

  const kind = options.serve === true ? "serve" : "server";
  let server = await run(kind, { WEIR_PORT: "0" });
  stack.defer(() => server.stop());
  const log = (): ReturnType<Weir["log"]> => logOf(server);
  const port = (): unknown =>
    log().find(({ message, on }) => message === "Listening" && on === "port")?.["port"];
  await untilReady(server, () => port() !== undefined, { timeoutMs: START_TIMEOUT_MS });
  const baseUrl = `http://127.0.0.1:${String(port())}`;
  const untilServing = (): Promise<Child> =>
    untilReady(server, () => isReady(baseUrl).catch(() => false), { timeoutMs: START_TIMEOUT_MS });
  if (until === "all") await untilServing();
  const workers: Child[] = [];
  stack.defer(async () => void (await Promise.all(workers.map((worker) => worker.stop()))));
  let started = 0;
  const startWorker: Weir["startWorker"] = async (own = {}, root) => {
    const worker = await run("workers", own, started++ === 0 ? "workers" : `workers-${started}`, root);
    workers.push(worker);
    return worker;
  };
  if (options.workers === true) await startWorker();

  const owned = stack.move();
  const weir: Weir = {
    baseUrl,
    eventLog,
    brokers,
    databaseUrl,
    topic,
    deadLetterTopic,
    group: env.WEIR_PERSIST_GROUP,
    get server() {
      return server;
    },
    async restartServer(own = {}) {
      server.kill();
      await server.exited;
      server = await run(kind, { ...own, WEIR_PORT: new URL(baseUrl).port });
      await untilServing();
    },
    startWorker,
    log,
    token({ scope = ALL_SCOPES, sub = "alice", lifetime = "1h", isLongest = false } = {}) {
      const sign = (more: object = {}): Promise<string> =>
        new SignJWT({ scope, ...more })
          .setProtectedHeader({ alg: "HS256" })
          .setSubject(sub)
          .setIssuedAt()
          .setExpirationTime(lifetime)
          .sign(Buffer.from(secret));
      return isLongest ? longestToken(sign) : sign();
    },
    async metrics() {
      const token = options.env?.["WEIR_ADMIN_KEY"] ?? (await weir.token({ scope: "admin.read" }));
      return await readMetrics(baseUrl, token);
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
  return weir;
}

async function isReady(baseUrl: string): Promise<boolean> {
  const response = await fetch(`${baseUrl}/readyz`);
  const { status } = (await response.json()) as { readonly status: string };
  return status === "ready";
}

/** The lines of a process's log so far. Skips partial lines left by a kill, and Node's warnings, which are not JSON. */
export function logOf({ logFile }: Child): Readonly<Record<string, unknown>>[] {
  return readFileSync(logFile, "utf8")
    .split("\n")
    .flatMap((line) => {
      try {
        return line.startsWith("{") ? [JSON.parse(line) as Record<string, unknown>] : [];
      } catch {
        return [];
      }
    });
}
