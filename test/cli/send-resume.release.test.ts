import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import { startFaultProxy } from "../support/sdk/fault-proxy.ts";
import { readLog } from "../support/event-log.ts";
import { startWeir } from "../support/weir.ts";
import { startCommand } from "../support/cli/command.ts";

test("resumes after a signal and a kill, and survives a broken connection", async () => {
  await using weir = await startWeir();
  await using proxy = await startFaultProxy(weir.baseUrl);
  const cwd = mkdtempSync(join(tmpdir(), "weir-cli-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const env = { WEIR_URL: proxy.baseUrl, WEIR_TOKEN: await weir.token({ scope: "events.write" }) };
  const start = () => startCommand(["send", "many.ndjson"], { cwd, env });
  const count = 30_000;
  const event = { specversion: "1.0", source: "/cli", type: "t", time: new Date().toISOString() };
  const line = (number: number): string =>
    JSON.stringify({ ...event, id: String(number), subject: `s${number % 8}`, data: { number } });
  writeFileSync(
    join(cwd, "many.ndjson"),
    Array.from({ length: count }, (_, number) => line(number)).join("\n"),
  );
  const stateFile = join(cwd, "many.ndjson.weir-send.json");
  const finished = (): number => (JSON.parse(readFileSync(stateFile, "utf8")) as { records: number }).records;
  const polling = { timeout: 60_000, interval: 20 };

  const interrupted = start();
  await expect.poll(() => existsSync(stateFile) && finished(), polling).toBeGreaterThan(0);
  interrupted.kill("SIGINT");
  expect(await interrupted.ended).toMatchObject({
    code: 3,
    stderr: "Interrupted: Received SIGINT.\nRun the same command again to resume.\n",
  });
  const first = finished();
  expect(first).toBeGreaterThan(0);
  expect(first).toBeLessThan(count);

  const killed = start();
  await expect.poll(() => finished(), polling).toBeGreaterThan(first);
  killed.kill("SIGKILL");
  expect((await killed.ended).code).toBeNull();
  const second = finished();

  const last = start();
  await expect.poll(() => finished(), polling).toBeGreaterThan(second);
  proxy.cut();
  const { code, stdout, stderr } = await last.ended;
  expect(stderr).toBe("");
  expect(stdout).toMatch(/^30,000 events acknowledged, 0 refused/);
  expect(code).toBe(0);
  const records = await readLog(weir, weir.topic);
  const ids = records.map(({ headers }) => String(headers.find(([name]) => name === "ce_id")?.[1]));
  expect(new Set(ids).size).toBe(count);
  expect(existsSync(stateFile)).toBe(false);
}, 240_000);
