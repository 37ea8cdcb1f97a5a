import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { open } from "node:fs/promises";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test } from "vitest";

import { type FaultProxy, startFaultProxy } from "../support/sdk/fault-proxy.ts";
import { openTail, useTails } from "../support/server/tailing.ts";
import { type Running, runWithEnv, startCommand } from "../support/cli/command.ts";

const suite = useTails({ env: { WEIR_JWT_LEEWAY: "0s" } });
/** Allows for process start-up on a busy machine. */
const STARTUP = { timeout: 60_000 };
let proxy: FaultProxy;
let folder: string;
beforeAll(async () => {
  proxy = await startFaultProxy(suite.weir.baseUrl);
});
afterAll(() => proxy[Symbol.asyncDispose]());
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "weir-cli-"));
  return () => rmSync(folder, { recursive: true });
});

/** Starts the command and waits until the server has its stream. Its starting position may not be fixed yet. */
const start = (...args: readonly string[]): Promise<Running> => startBy('exec "$@"', ...args);

/** Like `start`, but through a line of sh, in the test's folder. */
async function startBy(shell: string, ...args: readonly string[]): Promise<Running> {
  const env = { WEIR_URL: proxy.baseUrl, WEIR_TOKEN: suite.token };
  const running = startCommand(["tail", ...args], { cwd: folder, env, shell });
  await expect.poll(() => suite.metric("weir_tail_streams"), STARTUP).toBe(1);
  return running;
}

/** Returns a cursor at the current end of the log. */
async function now(): Promise<string> {
  await using tail = await openTail(suite.clients);
  return tail.cursor;
}

/** Returns the event id on each line. */
const idsOf = (text: string): string[] =>
  text.split("\n").flatMap((line) => (line === "" ? [] : [(JSON.parse(line) as { id: string }).id]));

test("writes one line per event across a broken connection, and prints the cursor to resume from", async () => {
  const cursor = await now();
  const filter = "source = /cli AND severity >= ERROR";
  const running = await startBy('exec "$@" > events', filter, "--with-data", "--cursor", cursor);
  const written = (): string => readFileSync(join(folder, "events"), "utf8");
  const error = { source: "/cli", extensions: new Map([["severitytext", "ERROR"]]) };
  await suite.store(
    { ...error, id: "1", data: Buffer.from("one") },
    { source: "/cli", id: "noise" },
    { ...error, id: "2" },
  );
  await expect.poll(() => idsOf(written())).toEqual(["1", "2"]);
  expect(JSON.parse(written().split("\n")[0]!)).toMatchObject({ source: "/cli", data_base64: "b25l" });
  proxy.cut();
  await suite.store({ ...error, id: "3" });
  await expect.poll(() => idsOf(written())).toEqual(["1", "2", "3"]);
  running.kill("SIGINT");
  const { code, stderr } = await running.ended;
  expect(code).toBe(0);
  const [lost, back, hint] = stderr.split("\n");
  expect([lost, back]).toEqual([
    expect.stringContaining("Lost the connection"),
    expect.stringContaining("Reconnected"),
  ]);

  await suite.store({ ...error, id: "4" });
  const again = await start("source = /cli", "--cursor", /--cursor (\S+)/.exec(hint!)![1]!);
  await expect.poll(() => idsOf(again.written)).toEqual(["4"]);
  again.kill("SIGTERM");
  expect((await again.ended).code).toBe(0);
}, 180_000);

test("says that it starts late if its first stream fails, and how to see the earlier events", async () => {
  const down = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
  await once(down, "listening");
  onTestFinished(() => {
    proxy.target(suite.weir.baseUrl);
    down.close();
  });
  proxy.target(`http://127.0.0.1:${(down.address() as AddressInfo).port}`);
  writeFileSync(join(folder, "notices"), "");
  const notices = (): string => readFileSync(join(folder, "notices"), "utf8");
  const env = { WEIR_URL: proxy.baseUrl, WEIR_TOKEN: suite.token };
  const late = startCommand(["tail", "source = /late"], { cwd: folder, env, shell: 'exec "$@" 2> notices' });
  await expect.poll(notices, STARTUP).toMatch(/^Cannot connect to /);
  await suite.store({ source: "/late", id: "1" });
  proxy.target(suite.weir.baseUrl);
  await expect.poll(notices, STARTUP).toMatch(/^Connected to .*\n.* are not shown\. .* with --from \S+\n/m);
  late.kill("SIGINT");
  await late.ended;

  const again = await start("source = /late", "--from", /--from (\S+)/.exec(notices())![1]!);
  await expect.poll(() => idsOf(again.written), STARTUP).toEqual(["1"]);
  again.kill("SIGINT");
  expect((await again.ended).stderr).toMatch(
    /^To resume, run the same command without --from and with --cursor /,
  );
}, 180_000);

test("resumes without gaps if the reader exits with data left in the pipe", async () => {
  execFileSync("mkfifo", [join(folder, "pipe")]);
  const starting = startBy('exec "$@" > pipe', "source = /pipe", "--cursor", await now());
  const reader = await open(join(folder, "pipe"));
  const running = await starting;
  await suite.store({ source: "/pipe", id: "1" });
  // The rest of the line stays in the pipe.
  await reader.read(Buffer.alloc(1), 0, 1);
  running.kill("SIGINT");
  const { code, stderr } = await running.ended;
  await reader.close();
  expect(code).toBe(0);
  const again = await start("source = /pipe", "--cursor", /--cursor (\S+)/.exec(stderr)![1]!);
  await expect.poll(() => idsOf(again.written)).toEqual(["1"]);
  again.kill("SIGTERM");
  await again.ended;
}, 120_000);

test("exits silently when the reader closes the pipe", async () => {
  const running = await start("--last", "1000", "source = /gone");
  running.closeOutput();
  await suite.store({ source: "/gone" });
  expect(await running.ended).toMatchObject({ code: 0, stderr: "" });
  await expect.poll(() => suite.metric("weir_tail_streams")).toBe(0);
}, 120_000);

test("stops on a signal even if the reader has stalled, and resumes without gaps", async () => {
  const running = await start("source = /slow", "--with-data", "--cursor", await now());
  await suite.store({ source: "/slow", id: "1" });
  await expect.poll(() => idsOf(running.written)).toEqual(["1"]);
  running.stall();
  // More than all the buffers in between can hold.
  await suite.store(
    { source: "/slow", id: "2", data: Buffer.alloc(3_000_000) },
    { source: "/slow", id: "3" },
  );
  await expect.poll(() => running.unread).toBeGreaterThan(0);
  running.kill("SIGTERM");
  const { code, stderr } = await running.ended;
  expect(code).toBe(0);
  const again = await start("source = /slow", "--cursor", /--cursor (\S+)/.exec(stderr)![1]!);
  await expect.poll(() => idsOf(again.written)).toEqual(["1", "2", "3"]);
  again.kill("SIGTERM");
  await again.ended;
}, 120_000);

test("prints a cursor that resumes without gaps after a full disk", async () => {
  await suite.store({ source: "/full", id: "1" });
  const env = { WEIR_URL: proxy.baseUrl, WEIR_TOKEN: suite.token };
  const full = { cwd: tmpdir(), env, shell: 'exec "$@" > /dev/full' };
  const { code, stderr } = await startCommand(["tail", "source = /full", "--last", "1"], full).ended;
  expect(code).toBe(3);
  expect(stderr).toContain("Cannot write to standard output: ENOSPC");
  expect(stderr).toContain("run the same command without --last and with --cursor");
  const again = await start("source = /full", "--cursor", /--cursor (\S+)/.exec(stderr)![1]!);
  await expect.poll(() => idsOf(again.written)).toEqual(["1"]);
  again.kill("SIGTERM");
  await again.ended;
}, 120_000);

test("reports invalid arguments, filters and cursors", async () => {
  const env = { WEIR_URL: proxy.baseUrl, WEIR_TOKEN: suite.token };
  const run = (...args: readonly string[]) => runWithEnv(env, ["tail", ...args]);
  const wrong = [
    [["--last", "0"], "Use a whole number from 1 to 1000"],
    [["--from", "10"], "Use an RFC 3339 time"],
    [["type = a", "type = b"], "Put quotes around"],
    [["--last", "1", "--cursor", "x"], "cannot be used with"],
    [["--cursor", "made-up"], "cursor: The cursor is malformed"],
    [["typ = x"], "Did you mean type?"],
  ] as const;
  const runs = await Promise.all(wrong.map(([args]) => run(...args)));
  runs.forEach((each, index) =>
    expect(each).toMatchObject({
      code: 2,
      stdout: "",
      stderr: expect.stringContaining(wrong[index]![1]) as string,
    }),
  );
}, 120_000);

test("prints the cursor to resume from when its token expires", async () => {
  const args = ["tail", "source = /expiring", "--cursor", await now()];
  await suite.store({ source: "/expiring", id: "1" });
  // In this process, no start-up uses up the token's lifetime.
  const env = { WEIR_URL: suite.weir.baseUrl, WEIR_TOKEN: await suite.weir.token({ lifetime: "6s" }) };
  const { code, stdout, stderr } = await runWithEnv(env, args);
  expect([code, idsOf(stdout)]).toEqual([3, ["1"]]);
  await suite.store({ source: "/expiring", id: "2" });
  const again = await start("source = /expiring", "--cursor", /To resume.*--cursor (\S+)/.exec(stderr)![1]!);
  await expect.poll(() => idsOf(again.written)).toEqual(["1", "2"]);
  again.kill("SIGTERM");
  await again.ended;
}, 120_000);
