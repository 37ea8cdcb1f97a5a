import { randomBytes, randomUUID } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import { SignJWT } from "jose";

import { migrate } from "#event-store/setup.ts";

import { type Child, describeExit, startChild } from "../../dev/process/child.ts";
import { freePort } from "../../dev/process/ports.ts";
import {
  createServiceFolder,
  startDurablePostgres,
  startLocalKafka,
} from "../../test/support/local-services.ts";
import { silentLogger } from "../../test/support/logger.ts";
import { deleteTopics } from "../../test/support/topic.ts";
import { versionAt } from "./versions.ts";

/** The broker that a benchmark uses. */
export interface BenchBroker extends AsyncDisposable {
  /** `host:port`. */
  readonly address: string;
  /** Undefined for a broker that the benchmark did not start. */
  readonly pid?: number;
}

/** Uses the broker in WEIR_KAFKA_BROKERS, or starts one. */
export async function openBroker(): Promise<BenchBroker> {
  const given = process.env["WEIR_KAFKA_BROKERS"];
  if (given !== undefined) return { address: given, [Symbol.asyncDispose]: async () => {} };
  const { folder, remove } = createServiceFolder("weir-bench-");
  const { address, pid, stop } = await startLocalKafka(folder);
  return {
    address,
    pid,
    async [Symbol.asyncDispose]() {
      await stop();
      remove();
    },
  };
}

const INGEST = "weir.v1.IngestService";

/** A server without workers. */
export interface BenchServer extends AsyncDisposable {
  readonly port: number;
  readonly pid: number;
  readonly token: string;
  /** The events topic, with twelve partitions. */
  readonly topic: string;
}

/**
 * Starts a server with its own topics and waits until `service` is ready. Disposing of it stops it and deletes the
 * topics. Unless `env` names a database, it gets a PostgreSQL of its own, without which it would create no topic.
 *
 * @param broker Without one, the event log is in PostgreSQL.
 * @param root The folder with its source. Default: this checkout.
 * @param program With "serve", the process also runs the workers.
 */
export async function startServer(
  broker: BenchBroker | undefined,
  env: Readonly<Record<string, string>> = {},
  service: string = INGEST,
  root: string = join(import.meta.dirname, "../.."),
  program: "server" | "serve" = "server",
): Promise<BenchServer> {
  await using stack = new AsyncDisposableStack();
  const folder = mkdtempSync(join(tmpdir(), "weir-bench-"));
  stack.defer(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));
  const run = randomUUID().slice(0, 8);
  const [topic, deadLetterTopic] = [`bench.events.${run}`, `bench.dlq.${run}`];
  if (broker && service === INGEST) stack.defer(() => deleteTopics(broker.address, [topic, deadLetterTopic]));
  let url = env["WEIR_DATABASE_URL"];
  if (url === undefined) {
    url = stack.use(await startDurablePostgres()).url;
    await migrate({ url, logger: silentLogger });
  }
  const secret = randomBytes(32).toString("hex");
  const port = await freePort();
  const version = await versionAt(root);
  const server = await startChild({
    name: "server",
    command: process.execPath,
    args: [...version.nodeFlags(program), ...profiling(program), `${program}/main.ts`],
    cwd: root,
    env: {
      ...version.allocatorSettings(program),
      ...process.env,
      WEIR_PORT: String(port),
      WEIR_LOG_FORMAT: "json",
      WEIR_KAFKA_BROKERS: broker?.address,
      WEIR_DATABASE_URL: url,
      WEIR_TOPIC_EVENTS: topic,
      WEIR_TOPIC_DEAD_LETTERS: deadLetterTopic,
      WEIR_JWT_ALGORITHM: "HS256",
      WEIR_JWT_SECRET: secret,
      WEIR_STOP_DELAY: "0s",
      ...env,
    },
    logFile: join(folder, "server.log"),
  });
  stack.defer(() => server.stop());
  await Promise.race([untilReady(port, service), server.exited.then(() => failed(server))]);
  const token = await benchToken(secret);
  const owned = stack.move();
  return { port, pid: server.pid, token, topic, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}

/** Signs a token that can use events and subscriptions for two hours. */
export async function benchToken(secret: string): Promise<string> {
  return await new SignJWT({
    scope:
      "events.write events.read admin.read admin.write subscriptions.read subscriptions.write deliveries.pull types.write tenants.write viewers.write",
  })
    .setProtectedHeader({ alg: "HS256" })
    .setSubject("bench")
    .setIssuedAt()
    .setExpirationTime("2h")
    .sign(Buffer.from(secret));
}

function failed(server: Child): never {
  throw new Error(describeExit(server));
}

/** The Node.js flags that write a CPU profile of a process under BENCH_PROFILE=<folder>, if that is set. */
export function profiling(name: string): readonly string[] {
  const folder = process.env["BENCH_PROFILE"];
  return folder === undefined ? [] : ["--cpu-prof", `--cpu-prof-dir=${join(folder, name)}`];
}

/**
 * Resolves once the server on this port reports that a service (by default ingest; "" for all) is ready. Rejects after a
 * minute.
 */
export async function untilReady(port: number, service: string = INGEST): Promise<void> {
  const url = `http://127.0.0.1:${port}/readyz${service === "" ? "" : `?service=${service}`}`;
  const deadline = Date.now() + 60_000;
  while (!(await respondsOk(url))) {
    if (Date.now() > deadline) throw new Error(`${url} did not report ready within a minute.`);
    await sleep(50);
  }
}

async function respondsOk(url: string): Promise<boolean> {
  return await fetch(url).then(
    ({ ok }) => ok,
    () => false,
  );
}
