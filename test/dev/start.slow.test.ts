/** @module-tag kafka */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, describe, expect, it, vi } from "vitest";

import { isAlive } from "../../dev/process/identity.ts";
import { freePort } from "../../dev/process/ports.ts";
import { createServiceFolder } from "../support/local-services.ts";
import { RELAXED_LIMITS } from "../support/relaxed-limits.ts";
import { bundleEnvironment } from "../support/programs/bundle-environment.ts";
import { environment, type Launcher, startedProcesses, startLauncher } from "../support/programs/launcher.ts";
import {
  expectEventually,
  expectNothingLeft,
  killAll,
  lineOf,
  partOf,
  paste,
  START_MS,
} from "./local-weir.ts";
import { ROOT } from "../support/programs/package.ts";

/** In the order in which they stop. */
const PARTS = ["workers", "server", "Kafka", "PostgreSQL"];

const { folder, remove } = createServiceFolder("weir-launcher-");
afterAll(remove);
const data = join(folder, "data");
const port = await freePort();

describe("a local Weir", () => {
  let launcher: Launcher;
  let output: string;
  let eventId: string;
  const start = (env = {}): Launcher =>
    startLauncher(data, { ...RELAXED_LIMITS, WEIR_PORT: String(port), ...env });

  afterAll(() => killAll(launcher, data));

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
      for (const name of PARTS) expect(isAlive(partOf(startedProcesses(data), name))).toBe(true);
    },
  );

  it("prints commands that post an event and find it again", { timeout: 60_000 }, async () => {
    const receipt = JSON.parse(await paste(lineOf(output, "curl "), "bash")) as { receipt: { name: string } };
    expect(receipt.receipt.name).toMatch(/^events\/%2Fhello:hello-\d+$/);
    eventId = receipt.receipt.name.split(":")[1] ?? "";
    await expectEventually(lineOf(output, "WEIR_URL="), eventId);
    expect(await paste(lineOf(output, "WEIR_URL="), "bash")).toContain('"greeting":"hello, world"');
  });

  it("accepts tokens from npm run token", { timeout: 60_000 }, async () => {
    const token = execFileSync(process.execPath, ["dev/token.ts", "--scope", "events.read", "--ttl", "1m"], {
      cwd: ROOT,
      env: { ...environment(), WEIR_DEV_DATA_DIR: data },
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
    const second = await startLauncher(data, { WEIR_PORT: String(await freePort()) }).ended;
    expect(second.code).toBe(1);
    expect(second.stderr.trim()).toBe(
      `Weir is already running from this folder, at http://127.0.0.1:${port} (process ${launcher.pid}).`,
    );
  });

  it(
    "shuts down gracefully if the launcher is killed, and restarts with its data",
    { timeout: START_MS },
    async () => {
      const before = startedProcesses(data);
      launcher.kill("SIGKILL");
      await launcher.ended;
      await vi.waitFor(() => expect([...before.values()].filter(isAlive)).toEqual([]), { timeout: 40_000 });
      const log = (name: string): string => readFileSync(join(data, "log", `${name}.log`), "utf8");
      for (const name of ["workers", "server"])
        expect(log(name).trimEnd().split("\n").at(-1)).toContain("Stopped");
      expect(log("postgres")).toContain("database system is shut down");

      launcher = start(bundleEnvironment());
      output = await launcher.running;
      expect(output).not.toContain("from an earlier start");
      await expectEventually(lineOf(output, "WEIR_URL="), eventId);
    },
  );

  it("stops in order on SIGTERM and leaves no process and no lock", { timeout: START_MS }, async () => {
    const processes = startedProcesses(data);
    launcher.kill("SIGTERM");
    const { code, stdout, stderr } = await launcher.ended;
    expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
    const stops = [...stdout.matchAll(/ s {2}(\S+) stopped(?: \(wrote its class archive, once\))?$/gm)].map(
      ([, name]) => name,
    );
    expect(stops).toEqual(PARTS);
    expectNothingLeft(data, processes.values());
  });
});
