import { execFileSync, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";

import { startFaultProxy } from "../support/sdk/fault-proxy.ts";
import { readLog } from "../support/event-log.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { enterNewFolder, type Run, type Running, runWithEnv, startCommand } from "../support/cli/command.ts";

// How `weir send` treats existing files, inputs that are not regular files, and interruptions.

let weir: Weir;
let env: { readonly WEIR_URL: string; readonly WEIR_TOKEN: string };
let folder: string;
beforeAll(async () => {
  weir = await startWeir();
  env = { WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token({ scope: "events.write" }) };
});
afterAll(async () => await weir[Symbol.asyncDispose]());
beforeEach(() => {
  folder = enterNewFolder();
});

const start = (...args: readonly string[]): Running => startCommand(["send", ...args], { cwd: folder, env });
/** Sends from a standard input that stays open. */
const startOpen = (input: string, more: Partial<typeof env> = {}): Running =>
  startCommand(["send", "-"], { cwd: folder, env: { ...env, ...more }, input, staysOpen: true });
const send = (...args: readonly string[]): Promise<Run> => runWithEnv(env, ["send", ...args]);
const write = (name: string, text: string): void => writeFileSync(join(folder, name), text);
const read = (name: string): string => readFileSync(join(folder, name), "utf8");

function lines(count: number, source: string): string {
  const line = (number: number): string =>
    JSON.stringify({
      specversion: "1.0",
      id: String(number),
      source,
      type: "t",
      time: new Date().toISOString(),
    });
  return Array.from({ length: count }, (_, number) => `${line(number)}\n`).join("");
}

/** Counts the distinct event ids from a source on the log. */
async function numberOf(source: string): Promise<number> {
  const ids = new Set<string>();
  for (const { headers } of await readLog(weir, weir.topic)) {
    const header = (name: string): string => String(headers.find(([each]) => each === name)?.[1]);
    if (header("ce_source") === source) ids.add(header("ce_id"));
  }
  return ids.size;
}

test("never deletes or overwrites a file that it did not create", async () => {
  write("orders.ndjson", lines(1, "/files"));
  write("orders.csv", "id\n1\n");
  write("orders.refused.ndjson", "of a run before\n");
  write("notes.txt", "mine\n");
  const names = ["notes.txt", "orders.csv", "orders.ndjson", "orders.refused.ndjson"];
  const before = names.map(read);
  for (const taken of ["orders.ndjson", "notes.txt", "orders.ndjson.weir-send.json", "."]) {
    const run = await send("orders.ndjson", "--refused", taken);
    expect(run).toMatchObject({ code: 2, stdout: "" });
    expect(run.stderr).toContain("already exists");
  }
  expect(await send("orders.ndjson")).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/: orders\.refused\.ndjson\n$/) as string,
  });
  expect(readdirSync(folder).toSorted()).toEqual(names);
  expect(names.map(read)).toEqual(before);

  const refused = await send("orders.csv");
  expect(refused.code).toBe(1);
  expect(refused.stdout).toContain("Refused records and reasons: orders.refused-2.ndjson\n");
  expect(JSON.parse(read("orders.refused-2.ndjson"))).toMatchObject({ line: 2, record: "1" });
  expect(names.map(read)).toEqual(before);
});

test.each([
  ["a folder", ["."], "neither a file nor a pipe"],
  [
    "a refused file in a missing folder",
    ["ok.ndjson", "--refused", "no/such/file"],
    "Cannot create the file for refused records",
  ],
  ["a file in a read-only folder", ["/proc/version"], "Cannot save progress next to the input file"],
])("rejects %s before sending anything", async (_, args, message) => {
  write("ok.ndjson", lines(1, "/files"));
  const run = await send(...args);
  expect(run).toMatchObject({ code: 2, stdout: "" });
  expect(run.stderr).toContain(message);
  expect(run.stderr).not.toMatch(/^ +at /m);
  expect(readdirSync(folder)).toEqual(["ok.ndjson"]);
});

test("can start over after the disk was too full for the state file", async () => {
  write("orders.ndjson", lines(1, "/files"));
  const full = { cwd: folder, env, shell: 'ulimit -f 0; exec "$@"' };
  const run = await startCommand(["send", "orders.ndjson"], full).ended;
  expect(run).toMatchObject({ code: 2, stderr: expect.stringContaining("EFBIG") as string });
  expect(readdirSync(folder)).toEqual(["orders.ndjson"]);
  expect(await send("orders.ndjson")).toMatchObject({ code: 0, stderr: "" });
});

test("sends from a named pipe, as used by process substitution", async () => {
  const source = `/files/${randomUUID()}`;
  execFileSync("mkfifo", [join(folder, "pipe")]);
  const running = start("pipe");
  const writer = spawn("sh", ["-c", "cat > pipe"], { cwd: folder, stdio: ["pipe", "ignore", "ignore"] });
  writer.stdin.end(`${lines(300, source)}nonsense\n`);
  expect(await running.ended).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/^pipe:301: refused: .*\n$/) as string,
  });
  expect(await numberOf(source)).toBe(300);
  expect(readdirSync(folder).toSorted()).toEqual(["pipe", "stdin.refused.ndjson"]);
});

test("stops on a signal or an unauthorized token while the input is still open", async () => {
  const source = `/files/${randomUUID()}`;
  const running = startOpen(`${lines(3, source)}nonsense\n`);
  // A refused record is written only after those before it have been acknowledged.
  await expect.poll(() => read("stdin.refused.ndjson")).toContain("nonsense");
  expect(await numberOf(source)).toBe(3);
  running.kill("SIGINT");
  const { code, stdout, stderr } = await running.ended;
  expect(code).toBe(3);
  expect(stdout).toMatch(/^3 events acknowledged/);
  expect(stderr).toMatch(/^.*:4: refused: .*\nInterrupted: Received SIGINT\.\nSend the whole input again/);

  const token = await weir.token({ scope: "events.read" });
  expect(await startOpen(lines(3, source), { WEIR_TOKEN: token }).ended).toMatchObject({
    code: 3,
    stderr: expect.stringContaining("events.write") as string,
  });
});

test("sends the records around an oversized or malformed one", async () => {
  const source = `/files/${randomUUID()}`;
  const time = new Date().toISOString();
  const [before, , after] = lines(3, source).split("\n");
  const giant = `{"data":"${"x".repeat(17 * 1024 * 1024)}"}`;
  // The line is within the read limit, but its protobuf exceeds the message size limit.
  const many = Object.fromEntries(
    Array.from({ length: 40 }, (_, at) => [`x${String(at)}`, "y".repeat(420_000)]),
  );
  const large = JSON.stringify({ specversion: "1.0", id: "large", source, type: "t", time, ...many });
  write("giant.ndjson", [before, giant, large, after].join("\n"));
  const csv = (id: string): Buffer => Buffer.from(`${id},${source},t,${time}\n`);
  const rows = [
    "id,source,type,time\n",
    csv("a"),
    '2,"a"b,t,x\n',
    Buffer.from([0xe9, 0x0a]),
    csv("b"),
    '"c',
    csv("d"),
  ];
  writeFileSync(join(folder, "broken.csv"), Buffer.concat(rows.map((row) => Buffer.from(row))));
  for (const [name, summary] of [
    ["giant", "2 events acknowledged, 2 refused"],
    ["broken", "2 events acknowledged, 3 refused"],
  ] as const) {
    const run = await send(name === "giant" ? "giant.ndjson" : "broken.csv");
    expect(run.code).toBe(1);
    expect(run.stderr).toMatch(/^(\S+:\d: refused: .*\n)+$/);
    expect(run.stdout).toContain(summary);
  }
  expect(await numberOf(source)).toBe(4);
});

test("only one of several concurrent runs sends the file at a time, and all of it arrives", async () => {
  const source = `/files/${randomUUID()}`;
  write("many.ndjson", `${lines(50, source)}nonsense\n`);
  // The stalled proxy keeps the first run sending, and idle enough to save its heartbeat, until the others have ended.
  await using proxy = await startFaultProxy(weir.baseUrl);
  proxy.stall();
  const options = { cwd: folder, env: { ...env, WEIR_URL: proxy.baseUrl } };
  const ended: Run[] = [];
  const runs = [1, 2, 3].map(async () =>
    ended.push(await startCommand(["send", "many.ndjson"], options).ended),
  );
  await expect.poll(() => ended.length).toBeGreaterThanOrEqual(2);
  proxy.resume();
  await Promise.all(runs);
  const lockedOut = {
    code: 2,
    stderr: expect.stringMatching(/^error: Another run is sending this file/) as string,
  };
  const sent = { code: 1, stderr: expect.stringMatching(/^many\.ndjson:51: refused: .*\n$/) as string };
  expect(ended).toMatchObject([lockedOut, lockedOut, sent]);
  expect(await numberOf(source)).toBe(50);
});

test("keeps its exit code if nothing reads its output", async () => {
  write("orders.ndjson", `nonsense\n${lines(1, "/files")}`);
  async function stderrOf(args: string): Promise<string> {
    const shell = `{ "$@" ${args}; echo "code $?" >&2; } | head -c 0`;
    return (await startCommand([], { cwd: folder, env, shell }).ended).stderr;
  }
  expect(await stderrOf("send orders.ndjson")).toMatch(/^orders\.ndjson:1: refused: .*\ncode 1\n$/);
  expect(await stderrOf("--help")).toBe("code 0\n");
  expect(await stderrOf("nothing 2>&1")).toBe("code 2\n");
});

test("generate stops after a signal, and cancels events that get no response", async () => {
  await using proxy = await startFaultProxy(weir.baseUrl);
  proxy.stall();
  const endless = startCommand(["generate", "--rate", "100"], {
    cwd: folder,
    env: { ...env, WEIR_URL: proxy.baseUrl },
  });
  await expect.poll(() => proxy.connections).toBeGreaterThan(0);
  endless.kill("SIGINT");
  const { code, stderr } = await endless.ended;
  proxy.resume();
  expect(code).toBe(1);
  expect(stderr).toMatch(
    /^First error: Event .* may have been published: the publisher's signal was aborted/,
  );
});
