/** @module-tag kafka */
import { execFile } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import pg from "pg";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";

import { isAlive } from "../../dev/process/identity.ts";
import { freePort } from "../../dev/process/ports.ts";
import { openBroker } from "../support/kafka/broker.ts";
import { createEmptyDatabase } from "../support/database.ts";
import { kafkaBrokers } from "../support/event-log.ts";
import { createServiceFolder } from "../support/local-services.ts";
import { RELAXED_LIMITS } from "../support/relaxed-limits.ts";
import { environment, type Launcher, startedProcesses, startLauncher } from "../support/programs/launcher.ts";
import {
  expectEventually,
  expectNothingLeft,
  killAll,
  lineOf,
  partOf,
  paste,
  readEnvFile,
  START_MS,
} from "./local-weir.ts";
import { ROOT } from "../support/programs/package.ts";

const { folder, remove } = createServiceFolder("weir-launcher-");
afterAll(remove);
const data = join(folder, "data");
const port = await freePort();

describe("a local Weir with one stored event", () => {
  let launcher: Launcher;
  let output: string;
  /** The environment of a shell that sourced the env file of an earlier start. */
  let shell: Readonly<Record<string, string>>;
  const start = (settings: Readonly<Record<string, string>> = {}): Launcher =>
    startLauncher(data, { ...RELAXED_LIMITS, ...settings, WEIR_PORT: String(port) });

  beforeAll(async () => {
    // The first test kills the broker, without which shutdown takes the whole drain timeout.
    launcher = start({ WEIR_DRAIN_TIMEOUT: "2s" });
    output = await launcher.running;
    const [id] = /hello-\d+/.exec(await paste(lineOf(output, "curl "), "bash"))!;
    await expectEventually(lineOf(output, "WEIR_URL="), id);
  }, 2 * START_MS);
  afterAll(() => killAll(launcher, data));

  it("exits when a process dies, and names that process and its log", { timeout: START_MS }, async () => {
    const processes = startedProcesses(data);
    const victim = partOf(processes, "Kafka");
    process.kill(victim.pid, "SIGKILL");
    const { code, stderr } = await launcher.ended;
    expect(code).toBe(1);
    expect(stderr).toContain(`Kafka (process ${victim.pid}) was killed by SIGKILL.\n`);
    expect(stderr).toContain(`log: ${join(data, "log", "kafka.log")}\n`);
    expectNothingLeft(data, processes.values());
  });

  it("starts and stops cleanly after its broker was killed", { timeout: START_MS }, async () => {
    launcher = start();
    await launcher.running;
    shell = readEnvFile(join(data, "env"));
    launcher.kill("SIGTERM");
    expect(await launcher.ended).toMatchObject({ code: 0, stderr: "" });
  });

  it(
    "starts after Kafka's data was lost, names the stopped partition and says how to fix it",
    { timeout: START_MS },
    async () => {
      rmSync(join(data, "kafka"), { recursive: true });
      launcher = start(shell);
      output = await launcher.running;
      expect(output).toContain("PostgreSQL 18 at");
      expect(output).toMatch(/s {2}workers started with problems: see below$/m);
      expect(output).toMatch(
        /^ {2}persist: FAILED: the checkpoint of weir\.events\.v1\/\d+ in group weir\.persist\.v1 is 1, and the topic has since been recreated\. /m,
      );
      expect(output).toContain(`stop Weir and delete ${data}.`);
      expect(output).not.toContain("is not a setting");
      const readyz = /http:\S+\/readyz/.exec(output)?.[0] ?? "";
      expect((await fetch(readyz)).status).toBe(503);

      const { WEIR_DATABASE_URL: url, WEIR_WORKERS_URL: workersUrl } = readEnvFile(join(data, "env"));
      expect(readyz).toBe(`${workersUrl}/readyz`);
      const client = new pg.Client({ connectionString: url });
      await client.connect();
      await client.query(/update consumer\.checkpoint [^;]*;/.exec(output)?.[0] ?? "");
      await client.end();
      await expectEventually(`curl -s ${readyz}`, '"status":"ready"');
      await paste(lineOf(output, "curl "), "bash");
      const total = async (): Promise<number> =>
        (await paste(lineOf(output, "WEIR_URL="), "sh")).match(/"hello-\d+"/g)?.length ?? 0;
      await expect.poll(total, { timeout: 40_000 }).toBe(2);
    },
  );

  it("shuts down gracefully if its output is closed", { timeout: START_MS }, async () => {
    const processes = startedProcesses(data);
    launcher.closeOutput();
    launcher.kill("SIGTERM");
    const { code, stderr } = await launcher.ended;
    expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
    expectNothingLeft(data, processes.values());
    for (const name of ["workers", "server"])
      expect(readFileSync(join(data, "log", `${name}.log`), "utf8").trimEnd()).toMatch(/Stopped.*$/);
  });
});

it("shuts down if the launcher is killed, even if its folder is deleted", { timeout: START_MS }, async () => {
  const gone = join(folder, "gone");
  const other = startLauncher(gone, {
    WEIR_PORT: String(await freePort()),
    WEIR_KAFKA_BROKERS: kafkaBrokers(),
  });
  await vi.waitFor(() => expect(startedProcesses(gone).has("PostgreSQL")).toBe(true), {
    timeout: 60_000,
  });
  const processes = startedProcesses(gone);
  other.kill("SIGKILL");
  rmSync(gone, { recursive: true, force: true, maxRetries: 20 });
  await vi.waitFor(() => expect([...processes.values()].filter(isAlive)).toEqual([]), {
    timeout: 40_000,
  });
});

it("uses external Kafka and PostgreSQL if they are configured", { timeout: START_MS }, async () => {
  await using database = await createEmptyDatabase();
  await using broker = await openBroker();
  const [events, deadLetters] = [broker.name("events"), broker.name("dlq")];
  await using _ = broker.owning(events, deadLetters);
  const dataFolder = join(folder, "own");
  const launcher = startLauncher(dataFolder, {
    WEIR_PORT: "0",
    WEIR_KAFKA_BROKERS: kafkaBrokers(),
    WEIR_DATABASE_URL: database.url,
    WEIR_TOPIC_EVENTS: events,
    WEIR_TOPIC_DEAD_LETTERS: deadLetters,
    WEIR_PERSIST_GROUP: broker.name("group"),
  });
  const output = await launcher.running;
  expect(output).not.toContain("one copy");
  expect(output).toContain("using the PostgreSQL in WEIR_DATABASE_URL");
  // The env file is enough to run another process.
  const line = `set -a; . ${join(dataFolder, "env")}; exec "${process.execPath}" workers/setup.ts`;
  const topics = { WEIR_TOPIC_EVENTS: events, WEIR_TOPIC_DEAD_LETTERS: deadLetters };
  await promisify(execFile)("sh", ["-c", line], { cwd: ROOT, env: { ...environment(), ...topics } });
  expect(output).toContain(`Weir is running at ${readEnvFile(join(dataFolder, "env"))["WEIR_URL"]}\n`);
  // An outbox is installed in Weir's own database, and relayed.
  const client = new pg.Client({ connectionString: database.url });
  await client.connect();
  await client.query("select weir.record_event('com.acme.hello', '/first')");
  await expect.poll(async () => (await client.query("select from weir.published")).rowCount).toBe(1);
  await client.end();
  const metrics = /http:\/\/\S+\/metrics/.exec(output)?.[0] ?? "";
  expect((await fetch(metrics)).status).toBe(200);
  expect([...startedProcesses(dataFolder).keys()].toSorted()).toEqual(["server", "setup", "workers"]);
  // Ctrl-C through npm arrives twice.
  launcher.kill("SIGINT");
  launcher.kill("SIGINT");
  const { code, stdout } = await launcher.ended;
  expect(code).toBe(0);
  expect(stdout).not.toContain("immediately");
  expect(existsSync(join(dataFolder, "env"))).toBe(false);
});

it(
  "names the settings of unreachable services, and warns about unknown variables",
  { timeout: START_MS },
  async () => {
    const closed = await freePort();
    const { code, stdout, stderr } = await startLauncher(mkdtempSync(join(folder, "nowhere-")), {
      WEIR_PORT: "0",
      WEIR_DATABASE_URL: `postgres://weir@127.0.0.1:${closed}/weir`,
      WEIR_KAFKA_BROKER: "localhost:9092",
      WEIR_KAFKA_BROKERS: kafkaBrokers(),
    }).ended;
    expect(stdout).toContain(
      "WEIR_KAFKA_BROKER is not a setting and is ignored; did you mean WEIR_KAFKA_BROKERS?",
    );
    expect(stdout).toContain(`waiting for PostgreSQL at 127.0.0.1:${closed} (WEIR_DATABASE_URL)\n`);
    expect(stderr.trim()).toBe(
      `PostgreSQL at 127.0.0.1:${closed} (WEIR_DATABASE_URL) was not reached within 20 s: ECONNREFUSED.`,
    );
    expect(code).toBe(1);
  },
);
