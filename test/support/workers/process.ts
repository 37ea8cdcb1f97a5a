import { randomUUID } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { type Child } from "../../../dev/process/child.ts";
import { freePort } from "../../../dev/process/ports.ts";
import { startProcess } from "../process.ts";
import { type WorkerFixture } from "./fixture.ts";

/** The body of a worker's /readyz. */
export interface Readyz {
  readonly status: string;
  readonly services: Readonly<
    Record<string, { readonly ready: boolean; readonly reasons: readonly string[] }>
  >;
  readonly dependencies: Readonly<Record<string, { readonly ready: boolean; readonly reason?: string }>>;
}

/** A worker process: `weir workers`. */
export interface WorkerProcess extends AsyncDisposable {
  readonly child: Child;
  readonly url: string;
  /** Undefined if the status page is not reachable. */
  readyz(): Promise<Readyz | undefined>;
  /** The values of all series on /metrics that start with `name`. */
  metrics(name: string): Promise<number[]>;
  /** The value of one series on /metrics; 0 if it is missing. */
  metric(series: string): Promise<number>;
  /** Its log output so far. */
  output(): string;
}

/** Starts a worker process. `env` overrides the fixture's settings. */
export async function startWorkerProcess(
  fixture: WorkerFixture,
  env: Readonly<Record<string, string>> = {},
): Promise<WorkerProcess> {
  const folder = mkdtempSync(join(tmpdir(), "weir-workers-"));
  const logFile = join(folder, `${randomUUID()}.log`);
  const port = await freePort();
  const child = await startProcess("workers", {
    logFile,
    env: {
      PATH: process.env["PATH"],
      WEIR_LOG_FORMAT: "json",
      WEIR_DATABASE_URL: fixture.databaseUrl,
      ...fixture.log.env,
      WEIR_TOPIC_EVENTS_PARTITIONS: String(fixture.partitions),
      WEIR_TOPIC_DEAD_LETTERS_PARTITIONS: "1",
      WEIR_PERSIST_GROUP: fixture.group,
      WEIR_WORKERS_PORT: String(port),
      ...env,
    },
  });
  const url = `http://127.0.0.1:${port}`;
  async function metrics(name: string): Promise<number[]> {
    const page = await (await fetch(`${url}/metrics`)).text();
    const lines = page.split("\n").filter((each) => each.startsWith(name));
    return lines.map((line) => Number(line.slice(line.lastIndexOf(" ") + 1)));
  }
  return {
    child,
    url,
    async readyz() {
      try {
        return (await (await fetch(`${url}/readyz`)).json()) as Readyz;
      } catch {
        return undefined;
      }
    },
    metrics,
    metric: async (series) => (await metrics(`${series} `))[0] ?? 0,
    output: () => readFileSync(logFile, "utf8"),
    async [Symbol.asyncDispose]() {
      await child.stop();
      rmSync(folder, { recursive: true, force: true });
    },
  };
}
