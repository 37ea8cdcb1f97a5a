import { execFile } from "node:child_process";
import { randomBytes, randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";

import pg from "pg";

import { type Child, startChild } from "../../dev/process/child.ts";
import { freePort } from "../../dev/process/ports.ts";
import { createServiceFolder, startLocalPostgres } from "../../test/support/local-services.ts";
import { deleteTopics } from "../../test/support/topic.ts";
import { type BenchBroker, benchToken, profiling, untilReady } from "../support/weir.ts";

/** A version of Weir, as its own `npm start` would run it. */
export interface Version {
  /** The folder with its source. */
  readonly root: string;
  /** The Node.js flags of a process. */
  readonly nodeFlags: (name: "server" | "workers") => readonly string[];
  readonly postgresSettings: Readonly<Record<string, string>>;
}

/** A server and a worker process with every role, on new topics and a PostgreSQL of their own. */
export interface Installation extends AsyncDisposable {
  readonly port: number;
  readonly token: string;
  readonly server: Child;
  readonly workers: Child;
  readonly postgresPid: number;
  /** Runs a query that returns one number. */
  count(sql: string): Promise<number>;
}

/** Starts a version and waits until all of it is ready. Disposing of it removes its data. */
export async function install(version: Version, broker: BenchBroker): Promise<Installation> {
  await using stack = new AsyncDisposableStack();
  const { folder, remove } = createServiceFolder("weir-bench-");
  stack.defer(remove);
  const postgres = await startLocalPostgres(folder, version.postgresSettings);
  stack.defer(postgres.stop);
  const id = randomUUID().slice(0, 8);
  const topics = { WEIR_TOPIC_EVENTS: `bench.events.${id}`, WEIR_TOPIC_DEAD_LETTERS: `bench.dlq.${id}` };
  stack.defer(() => deleteTopics(broker.address, Object.values(topics)));
  const [port, workersPort] = [await freePort(), await freePort()];
  const secret = randomBytes(32).toString("hex");
  const env = {
    ...process.env,
    ...topics,
    WEIR_PORT: String(port),
    WEIR_WORKERS_PORT: String(workersPort),
    WEIR_LOG_FORMAT: "json",
    WEIR_KAFKA_BROKERS: broker.address,
    WEIR_DATABASE_URL: postgres.urlOf("weir"),
    WEIR_PERSIST_GROUP: `bench.persist.${id}`,
    WEIR_JWT_ALGORITHM: "HS256",
    WEIR_JWT_SECRET: secret,
    WEIR_STOP_DELAY: "0s",
  };
  const start = async (name: "server" | "workers"): Promise<Child> => {
    const child = await startChild({
      name,
      command: process.execPath,
      args: [...version.nodeFlags(name), ...profiling(name), `${name}/main.ts`],
      cwd: version.root,
      env,
      logFile: join(folder, `${name}.log`),
    });
    stack.defer(() => child.stop());
    return child;
  };
  await promisify(execFile)(process.execPath, ["workers/setup.ts"], { cwd: version.root, env });
  const [server, workers] = [await start("server"), await start("workers")];
  await Promise.all([untilReady(port), untilReady(workersPort, "")]);
  const client = new pg.Client(env.WEIR_DATABASE_URL);
  await client.connect();
  stack.defer(() => client.end());
  const token = await benchToken(secret);
  const owned = stack.move();
  return {
    port,
    token,
    server,
    workers,
    postgresPid: Number.parseInt(readFileSync(join(folder, "postgres", "postmaster.pid"), "utf8")),
    count: async (text) => Number((await client.query<[string]>({ text, rowMode: "array" })).rows[0]![0]),
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}
