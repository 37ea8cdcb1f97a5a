import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";

import { type FaultProxy, startFaultProxy } from "../sdk/fault-proxy.ts";
import { openTail, useTails } from "../server/tail/tailing.ts";
import { type Running, startCommand } from "./command.ts";

const suite = useTails();
/** A command is a process that has to start first. */
const patience = { timeout: 60_000 };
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

/** Starts the command, and waits until the server has a place for it; where it begins is not settled by then. */
const start = (...args: readonly string[]): Promise<Running> => startBy('exec "$@"', ...args);

/** The same by a line of sh, in the folder of the test. */
async function startBy(shell: string, ...args: readonly string[]): Promise<Running> {
  const env = { WEIR_URL: proxy.baseUrl, WEIR_TOKEN: suite.token };
  const running = startCommand(["tail", ...args], { cwd: folder, env, shell });
  await expect.poll(() => suite.metric("weir_tail_streams"), patience).toBe(1);
  return running;
}

/** A cursor that shows all that is stored from now on. */
async function now(): Promise<string> {
  await using tail = await openTail(suite.clients);
  return tail.cursor;
}

/** The ids of the lines. */
const idsOf = (text: string): string[] =>
  text.split("\n").flatMap((line) => (line === "" ? [] : [(JSON.parse(line) as { id: string }).id]));

test("writes each event as a line, over a connection that breaks, and says with which cursor it goes on", async () => {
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
  const [lost, back, goOn] = stderr.split("\n");
  expect([lost, back]).toEqual([expect.stringContaining("is lost"), expect.stringContaining("is back")]);

  await suite.store({ ...error, id: "4" });
  const again = await start("source = /cli", "--cursor", /--cursor (\S+)/.exec(goOn!)![1]!);
  await expect.poll(() => idsOf(again.written)).toEqual(["4"]);
  again.kill("SIGTERM");
  expect((await again.ended).code).toBe(0);
}, 180_000);

test("says with which cursor to go on where its token has expired", async () => {
  const token = await suite.weir.token({ lifetime: "20s" });
  const running = await start("source = /expiring", "--token", token, "--cursor", await now());
  await suite.store({ source: "/expiring", id: "1" });
  await expect.poll(() => idsOf(running.written)).toEqual(["1"]);
  const { code, stderr } = await running.ended;
  expect(code).toBe(3);
  await suite.store({ source: "/expiring", id: "2" });
  const again = await start(
    "source = /expiring",
    "--cursor",
    /on from here.*--cursor (\S+)/.exec(stderr)![1]!,
  );
  await expect.poll(() => idsOf(again.written)).toEqual(["1", "2"]);
  again.kill("SIGTERM");
  await again.ended;
}, 180_000);

test("leaves out nothing that stood in a pipe when its reader ended", async () => {
  execFileSync("mkfifo", [join(folder, "pipe")]);
  const starting = startBy('exec "$@" > pipe', "source = /pipe", "--cursor", await now());
  const reader = await open(join(folder, "pipe"));
  const running = await starting;
  await suite.store({ source: "/pipe", id: "1" });
  // The rest of the line stays where it is.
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

test("ends without a word once its reader has gone", async () => {
  const running = await start("--last", "1000", "source = /gone");
  running.leave();
  await suite.store({ source: "/gone" });
  expect(await running.ended).toMatchObject({ code: 0, stderr: "" });
  await expect.poll(() => suite.metric("weir_tail_streams")).toBe(0);
}, 120_000);

test("ends by a signal though its reader stands still, and leaves out nothing that was not read", async () => {
  const running = await start("source = /slow", "--with-data", "--cursor", await now());
  await suite.store({ source: "/slow", id: "1" });
  await expect.poll(() => idsOf(running.written)).toEqual(["1"]);
  running.stall();
  // More than all buffers on the way have room for.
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

test("on a full disk says with which cursor nothing is left out", async () => {
  await suite.store({ source: "/full", id: "1" });
  const env = { WEIR_URL: proxy.baseUrl, WEIR_TOKEN: suite.token };
  const full = { cwd: tmpdir(), env, shell: 'exec "$@" > /dev/full' };
  const { code, stderr } = await startCommand(["tail", "source = /full", "--last", "1"], full).ended;
  expect(code).toBe(3);
  expect(stderr).toContain("Standard output cannot be written: ENOSPC");
  const again = await start("source = /full", "--cursor", /--cursor (\S+)/.exec(stderr)![1]!);
  await expect.poll(() => idsOf(again.written)).toEqual(["1"]);
  again.kill("SIGTERM");
  await again.ended;
}, 120_000);

test("says what is wrong with the command, the filter and the cursor", async () => {
  const env = { WEIR_URL: proxy.baseUrl, WEIR_TOKEN: suite.token };
  const run = (...args: readonly string[]) => startCommand(["tail", ...args], { cwd: tmpdir(), env }).ended;
  const wrong = [
    [["--last", "0"], "--last: give a number"],
    [["--from", "10"], "--from: give a time"],
    [["type = a", "type = b"], "Give one filter"],
    [["--last", "1", "--cursor", "x"], "begins at one place"],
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
