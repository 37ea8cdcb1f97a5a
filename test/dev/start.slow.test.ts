/** @module-tag kafka */
import { execFile, execFileSync } from "node:child_process";
import { once } from "node:events";
import { chmodSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import pg from "pg";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";

import { isAlive, type ProcessIdentity } from "../../dev/process/identity.ts";
import { stopLeftovers } from "../../dev/process/journal.ts";
import { freePort } from "../../dev/process/ports.ts";
import { openBroker } from "../kafka/broker.ts";
import { createEmptyDatabase } from "../support/database.ts";
import { kafkaBrokers } from "../support/event-log.ts";
import { RELAXED_LIMITS } from "../support/relaxed-limits.ts";
import { environment, type Launcher, startedProcesses, startLauncher } from "./launcher.ts";

const root = join(import.meta.dirname, "../..");
const START_MS = 120_000;
/** In the order in which they stop. */
const PARTS = ["workers", "server", "Kafka", "PostgreSQL"];

let folder: string;
let port: number;

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), "weir-launcher-"));
  // Otherwise, when the tests run as root, PostgreSQL's files go to a fallback folder.
  chmodSync(folder, 0o711);
  port = await freePort();
});

afterAll(() => rmSync(folder, { recursive: true, force: true }));

/** Runs a command with this shell in the repository root, as if pasted into another terminal. */
async function paste(line: string, shell: string): Promise<string> {
  const { stdout } = await promisify(execFile)(shell, ["-c", line], { cwd: root, env: environment() });
  return stdout;
}

/** The panel's line that begins with this command. */
function lineOf(output: string, command: string): string {
  const line = output.split("\n").find((each) => each.startsWith(command));
  if (line === undefined) throw new Error(`no line begins with ${command}:\n${output}`);
  return line;
}

function partOf(processes: ReadonlyMap<string, ProcessIdentity>, name: string): ProcessIdentity {
  const identity = processes.get(name);
  if (identity === undefined) throw new Error(`the launcher started no ${name}`);
  return identity;
}

async function expectEventually(line: string, text: string): Promise<void> {
  await vi.waitFor(async () => expect(await paste(line, "sh")).toContain(text), {
    timeout: 40_000,
    interval: 100,
  });
}

function expectNothingLeft(dataFolder: string, processes: Iterable<ProcessIdentity>): void {
  for (const identity of processes) expect(isAlive(identity)).toBe(false);
  expect(existsSync(join(dataFolder, "lock"))).toBe(false);
  expect(existsSync(join(dataFolder, "run.json"))).toBe(false);
}

describe("a local Weir", () => {
  let launcher: Launcher;
  let output: string;
  const data = (): string => join(folder, "data");
  const start = (settings: Readonly<Record<string, string>> = {}): Launcher =>
    startLauncher(data(), { ...RELAXED_LIMITS, ...settings, WEIR_PORT: String(port) });
  let eventId: string;
  /** The environment of a shell that sourced the env file of an earlier start. */
  let shell: Readonly<Record<string, string>>;

  // Cleans up after a failed test.
  afterAll(async () => {
    launcher.kill("SIGKILL");
    await launcher.ended;
    await stopLeftovers(join(data(), "run.json"));
  });

  it(
    "starts from an empty folder and prints each step with its duration",
    { timeout: START_MS },
    async () => {
      launcher = start();
      output = await launcher.running;
      for (const step of [
        "PostgreSQL 18 at",
        "Kafka 4.4 at",
        "database migrated",
        "server ready",
        "workers ready",
      ])
        expect(output).toMatch(new RegExp(`^ +\\d+\\.\\d s  ${step}`, "m"));
      expect(output).toContain(`Weir is running at http://127.0.0.1:${port}\n`);
      expect(output).toContain("one copy");
      for (const name of PARTS) expect(isAlive(partOf(startedProcesses(data()), name))).toBe(true);
    },
  );

  it("prints commands that post an event and find it again", { timeout: 60_000 }, async () => {
    const receipt = JSON.parse(await paste(lineOf(output, "curl "), "bash")) as { receipt: { name: string } };
    expect(receipt.receipt.name).toMatch(/^events\/%2Fhello:hello-\d+$/);
    eventId = receipt.receipt.name.split(":")[1] ?? "";
    await expectEventually(lineOf(output, "WEIR_URL="), eventId);
  });

  it("accepts tokens from npm run token", { timeout: 60_000 }, async () => {
    const token = execFileSync(process.execPath, ["dev/token.ts", "--scope", "events.read", "--ttl", "1m"], {
      cwd: root,
      env: { ...environment(), WEIR_DEV_DATA_DIR: data() },
      encoding: "utf8",
    }).trim();
    const call = (method: string): Promise<Response> =>
      fetch(`http://127.0.0.1:${port}/weir.v1.${method}`, {
        method: "POST",
        headers: { "Content-Type": "application/json", Authorization: `Bearer ${token}` },
        body: "{}",
      });
    expect((await call("SearchService/SearchEvents")).status).toBe(200);
    expect((await call("IngestService/CreateEvent")).status).toBe(403);
  });

  it("rejects a second start and says where the first is running", async () => {
    const second = await startLauncher(data(), { WEIR_PORT: String(await freePort()) }).ended;
    expect(second.code).toBe(1);
    expect(second.stderr.trim()).toBe(
      `Weir is already running from this folder, at http://127.0.0.1:${port} (process ${launcher.pid}).`,
    );
  });

  it(
    "shuts down gracefully if the launcher is killed, and restarts with its data",
    { timeout: START_MS },
    async () => {
      const before = startedProcesses(data());
      launcher.kill("SIGKILL");
      await launcher.ended;
      await vi.waitFor(() => expect([...before.values()].filter(isAlive)).toEqual([]), { timeout: 40_000 });
      const log = (name: string): string => readFileSync(join(data(), "log", `${name}.log`), "utf8");
      for (const name of ["workers", "server"])
        expect(log(name).trimEnd().split("\n").at(-1)).toContain("Stopped");
      expect(log("postgres")).toContain("database system is shut down");

      // A later test kills this launcher's broker, without which shutdown takes the whole drain timeout.
      launcher = start({ WEIR_DRAIN_TIMEOUT: "2s" });
      output = await launcher.running;
      expect(output).not.toContain("from an earlier start");
      await expectEventually(lineOf(output, "WEIR_URL="), eventId);
    },
  );

  it(
    "shuts down if the launcher is killed, even if its folder is deleted",
    { timeout: START_MS },
    async () => {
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
    },
  );

  it("exits when a process dies, and names that process and its log", { timeout: START_MS }, async () => {
    const processes = startedProcesses(data());
    const victim = partOf(processes, "Kafka");
    process.kill(victim.pid, "SIGKILL");
    const { code, stderr } = await launcher.ended;
    expect(code).toBe(1);
    expect(stderr).toContain(`Kafka (process ${victim.pid}) was killed by SIGKILL.\n`);
    expect(stderr).toContain(`log: ${join(data(), "log", "kafka.log")}\n`);
    expectNothingLeft(data(), processes.values());
  });

  it("stops in order on SIGTERM and leaves no process and no lock", { timeout: START_MS }, async () => {
    launcher = start();
    await launcher.running;
    shell = readEnvFile(join(data(), "env"));
    const processes = startedProcesses(data());
    launcher.kill("SIGTERM");
    const { code, stdout, stderr } = await launcher.ended;
    expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
    const stops = [...stdout.matchAll(/ s {2}(\S+) stopped(?: \(wrote its class archive, once\))?$/gm)].map(
      ([, name]) => name,
    );
    expect(stops).toEqual(PARTS);
    expectNothingLeft(data(), processes.values());
  });

  it(
    "starts after Kafka's data was lost, names the stopped partition and says how to fix it",
    { timeout: START_MS },
    async () => {
      rmSync(join(data(), "kafka"), { recursive: true });
      launcher = start(shell);
      output = await launcher.running;
      expect(output).toContain("PostgreSQL 18 at");
      expect(output).toMatch(/s {2}workers started with problems: see below$/m);
      expect(output).toMatch(
        /^ {2}persist: FAILED: the checkpoint of weir\.events\.v1\/\d+ in group weir\.persist\.v1 is 1, and the topic has since been recreated\. /m,
      );
      expect(output).toContain(`stop Weir and delete ${data()}.`);
      expect(output).not.toContain("is not a setting");
      const readyz = /http:\S+\/readyz/.exec(output)?.[0] ?? "";
      expect((await fetch(readyz)).status).toBe(503);

      const { WEIR_DATABASE_URL: url, WEIR_WORKERS_URL: workersUrl } = readEnvFile(join(data(), "env"));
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
    const processes = startedProcesses(data());
    launcher.closeOutput();
    launcher.kill("SIGTERM");
    const { code, stderr } = await launcher.ended;
    expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
    expectNothingLeft(data(), processes.values());
    for (const name of ["workers", "server"])
      expect(readFileSync(join(data(), "log", `${name}.log`), "utf8").trimEnd()).toMatch(/Stopped.*$/);
  });
});

function readEnvFile(file: string): Readonly<Record<string, string>> {
  const lines = execFileSync("sh", ["-c", `set -a; . ${file}; env`], { env: {}, encoding: "utf8" }).split(
    "\n",
  );
  return Object.fromEntries(lines.map((line) => [line.split("=")[0], line.slice(line.indexOf("=") + 1)]));
}

describe("a failed start", () => {
  const failedStart = async (settings: Readonly<Record<string, string>>): Promise<string> => {
    const dataFolder = mkdtempSync(join(folder, "refused-"));
    const { code, stderr } = await startLauncher(dataFolder, settings).ended;
    expect(code).toBe(1);
    expect(existsSync(join(dataFolder, "lock"))).toBe(false);
    // No service was started.
    expect(existsSync(join(dataFolder, "kafka"))).toBe(false);
    expect(existsSync(join(dataFolder, "postgres"))).toBe(false);
    return stderr.trim();
  };

  it("names WEIR_PORT if the port is busy", async () => {
    const other = createServer().listen(0, "127.0.0.1");
    await once(other, "listening");
    const address = other.address() as { port: number };
    expect(await failedStart({ WEIR_PORT: String(address.port) })).toBe(
      `Port ${address.port} of 127.0.0.1 is not available (EADDRINUSE): set WEIR_PORT to another port.`,
    );
    other.close();
  });

  it("names both settings if two ports are equal, and the right setting if one is busy", async () => {
    const other = createServer().listen(0, "127.0.0.1");
    await once(other, "listening");
    const taken = String((other.address() as { port: number }).port);
    const free = String(await freePort());
    expect(await failedStart({ WEIR_PORT: free, WEIR_WORKERS_PORT: free })).toBe(
      `WEIR_PORT and WEIR_WORKERS_PORT are both ${free}: set WEIR_WORKERS_PORT to another port.`,
    );
    expect(await failedStart({ WEIR_PORT: free, WEIR_WORKERS_PORT: taken })).toBe(
      `Port ${taken} of 127.0.0.1 is not available (EADDRINUSE): set WEIR_WORKERS_PORT to another port.`,
    );
    other.close();
  });

  it("names WEIR_HOST if it is not a local address", async () => {
    expect(await failedStart({ WEIR_PORT: "0", WEIR_HOST: "203.0.113.7" })).toBe(
      "Cannot listen on 203.0.113.7 (EADDRNOTAVAIL): set WEIR_HOST to an address of this machine.",
    );
  });

  it("names an empty secret file", async () => {
    const dataFolder = mkdtempSync(join(folder, "secret-"));
    writeFileSync(join(dataFolder, "jwt-secret"), "");
    const { code, stderr } = await startLauncher(dataFolder, {}).ended;
    expect(code).toBe(1);
    expect(stderr).toContain(`${join(dataFolder, "jwt-secret")} does not contain a key`);
  });

  it(
    "names the settings of unreachable services, and warns about unknown variables",
    { timeout: START_MS },
    async () => {
      const port = await freePort();
      const { code, stdout, stderr } = await startLauncher(mkdtempSync(join(folder, "nowhere-")), {
        WEIR_PORT: "0",
        WEIR_DATABASE_URL: `postgres://weir@127.0.0.1:${port}/weir`,
        WEIR_KAFKA_BROKER: "localhost:9092",
        WEIR_KAFKA_BROKERS: kafkaBrokers(),
      }).ended;
      expect(stdout).toContain(
        "WEIR_KAFKA_BROKER is not a setting and is ignored; did you mean WEIR_KAFKA_BROKERS?",
      );
      expect(stdout).toContain(`waiting for PostgreSQL at 127.0.0.1:${port} (WEIR_DATABASE_URL)\n`);
      expect(stderr.trim()).toBe(
        `PostgreSQL at 127.0.0.1:${port} (WEIR_DATABASE_URL) was not reached within 20 s: ECONNREFUSED.`,
      );
      expect(code).toBe(1);
    },
  );

  it("says what is missing if OpenSearch needs Kafka, and there is neither Java nor Docker", async () => {
    const settings = { WEIR_PORT: "0", WEIR_OPENSEARCH_URL: "http://127.0.0.1:1", PATH: "" };
    expect(await failedStart(settings)).toMatch(/^Kafka needs Java 17 with Maven, or Docker;[^\n]*$/);
  });

  it("names the data folder if it is not writable", async () => {
    const { code, stderr } = await startLauncher("/dev/null/weir", {}).ended;
    expect(code).toBe(1);
    expect(stderr.trim()).toBe(
      "The data folder /dev/null/weir cannot be written (ENOTDIR): set WEIR_DEV_DATA_DIR to another folder.",
    );
  });

  it("names every bad setting at once", async () => {
    const stderr = await failedStart({ WEIR_PORT: "many", WEIR_KAFKA_BROKERS: "no port" });
    expect(stderr).toContain("WEIR_PORT ");
    expect(stderr).toContain("WEIR_KAFKA_BROKERS ");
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
  // The env file is enough to run another process.
  const line = `set -a; . ${join(dataFolder, "env")}; exec "${process.execPath}" workers/setup.ts`;
  const topics = { WEIR_TOPIC_EVENTS: events, WEIR_TOPIC_DEAD_LETTERS: deadLetters };
  await promisify(execFile)("sh", ["-c", line], { cwd: root, env: { ...environment(), ...topics } });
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
