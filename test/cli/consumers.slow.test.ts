/** @module-tag both-logs */
import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";

import { Code } from "@connectrpc/connect";
import { connectNodeAdapter } from "@connectrpc/connect-node";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";

import { ConsumerAdminService, DesiredState } from "#gen/weir/admin/v1/consumer_pb.ts";

import { toConnectError } from "../../server/rpc/errors.ts";
import { createClients } from "../support/server/clients.ts";
import { publish } from "../support/server/poison.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { type Run, type Running, runInProcess, startCommand } from "../support/cli/command.ts";

const ROOT = join(import.meta.dirname, "../..");

/** Allows for process start-up on a busy machine. */
const STARTUP = { timeout: 60_000 };

let weir: Weir;
let token: string;
let group: string;
beforeAll(async () => {
  weir = await startWeir();
  token = await weir.token();
  ({ group } = weir);
  await publish(weir, [{ value: Buffer.from("1") }, { value: Buffer.from("2") }]);
});
afterAll(() => weir[Symbol.asyncDispose]());

function run(...args: readonly string[]): Promise<Run> {
  return runAt(weir.baseUrl, ...args);
}

function runAt(url: string, ...args: readonly string[]): Promise<Run> {
  return runInProcess(["consumers", ...args, "--url", url, "--token", token]);
}

/** Runs the command on a terminal, until the test ends at the latest. */
function onTerminal(...args: readonly string[]): Running {
  const env = { WEIR_URL: weir.baseUrl, WEIR_TOKEN: token };
  const running = startCommand(["consumers", ...args], { cwd: tmpdir(), env, isOnTerminal: true });
  onTestFinished(() => running.type("\u0003"));
  return running;
}

test("lists and shows groups, and marks unknown values", async () => {
  // The offsets are unknown whenever Kafka is slow to respond.
  const listed = new RegExp(`^group .*\\n${group} +RUNNING +no workers +0 +2 `);
  await expect.poll(() => run()).toMatchObject({ code: 0, stdout: expect.stringMatching(listed) as string });
  const shown = async (): Promise<string> => (await run("show", group)).stdout;
  expect(await shown()).toContain(`${group}: desired state RUNNING`);
  await expect.poll(shown).toMatch(/^ +0 +0 +2 +\? +\? +2$/m);
  expect(await run("show", "nobody")).toMatchObject({ code: 1 });
});

test("prints JSON lines with --json", async () => {
  const json = async (...args: string[]): Promise<unknown> =>
    JSON.parse((await run(...args, "--json")).stdout);
  const consumer = { name: `consumers/${group}`, lag: "2" };
  await expect.poll(() => json()).toMatchObject(consumer);
  expect((await run("list", "--json")).stderr).toBe("");
  await expect.poll(() => json("show", group)).toMatchObject(consumer);
  await expect.poll(() => json("resume", group, "--wait", "0")).toMatchObject({ changed: false, consumer });
  expect(await json("restart", group, "--to", "latest", "--dry-run")).toMatchObject({
    seeks: [{ skipped: "2" }, {}, {}],
  });
});

test("an action is idempotent, and prints the equivalent buf curl command", async () => {
  const paused = await run("pause", group, "--wait", "0");
  expect(paused).toMatchObject({ code: 0 });
  expect(paused.stdout).toContain(`${group}: desired state PAUSED, set by alice`);
  const [, line] = paused.stderr.split("\n");
  expect(line).toMatch(/^npx @bufbuild.buf curl /);
  const env = { ...process.env, WEIR_TOKEN: token };
  const again = await promisify(execFile)("sh", ["-c", line!], { cwd: ROOT, env });
  expect(JSON.parse(again.stdout)).toMatchObject({ from: "DESIRED_STATE_PAUSED" });
  expect((await run("pause", group, "--wait", "0")).stdout).toContain("Nothing to change.");
});

test("a rejected command names the command to use instead, and prints no buf curl command", async () => {
  await run("stop", group, "--wait", "0");
  const resumed = await run("resume", group, "--wait", "0");
  expect(resumed).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("weir consumers start") as string,
  });
  const unconfirmed = await run("restart", group, "--to", "latest");
  for (const { stderr } of [resumed, unconfirmed, await run("show", "nobody")])
    expect(stderr).not.toContain("buf curl");
  expect((await run("restart", group, "--to", "latest", "--dry-run")).stderr).toContain("buf curl");
});

test("an action superseded while it waits exits with 1, and reports the new desired state", async () => {
  const { consumers: other } = createClients(weir.baseUrl, await weir.token({ sub: "bob" }));
  const name = `consumers/${group}`;
  // There are no workers, so the command keeps waiting.
  const started = run("start", group, "--wait", "60");
  const desired = async () => (await other.getConsumer({ name })).consumer?.desiredState;
  await expect.poll(desired).toBe(DesiredState.RUNNING);
  await other.stopConsumer({ name });
  const { code, stdout, stderr } = await started;
  expect({ code, stdout }).toEqual({ code: 1, stdout: "" });
  expect(stderr).toContain(`bob set the desired state of ${name} to STOPPED`);
  await other.startConsumer({ name });
});

test("an action cancelled while it waits still takes effect, and the audit trail records both", async () => {
  const { consumers: own, audit } = createClients(weir.baseUrl, token);
  const name = `consumers/${group}`;
  await own.stopConsumer({ name });
  const gone = new AbortController();
  const wait = { seconds: 60n, nanos: 0 };
  const started = own.startConsumer({ name, wait }, { signal: gone.signal });
  const desired = async () => (await own.getConsumer({ name })).consumer?.desiredState;
  await expect.poll(desired).toBe(DesiredState.RUNNING);
  gone.abort();
  await expect(started).rejects.toThrow(/abort/i);
  await expect
    .poll(async () => (await audit.listAuditEntries({ pageSize: 1 })).auditEntries)
    .toMatchObject([{ result: "CANCELLED", detail: { outcome: { changed: true } } }]);
});

test("a restart shows its plan, and needs confirmation or --yes", async () => {
  // A log that is new to the group is read in full, but nothing counts as reread.
  expect((await run("restart", group, "--to", "earliest", "--dry-run")).stdout).toMatch(
    /^ +0 +- +0 +\+ 2 from a new log$[^]*^Another 2 will be read from logs that are new to the group\.$/m,
  );
  const plan = await run("restart", group, "--to", "0=1", "--plan");
  expect(plan).toMatchObject({ code: 0 });
  expect(plan.stdout).toMatch(/^ +0 +- +1 +- 1 skipped$/m);
  const unconfirmed = await run("restart", group, "--to", "0=1");
  expect(plan.stdout).toContain("Up to 1 record will be skipped");
  expect(unconfirmed).toMatchObject({ code: 1, stdout: "" });
  expect(unconfirmed.stderr).toContain(plan.stdout);
  expect(unconfirmed.stderr).toContain("Pass --yes");
  const done = await run("restart", group, "--to", "0=1", "--yes", "--wait", "0");
  expect(done).toMatchObject({ code: 0 });
  expect(done.stdout).toContain("last restart: by alice");
  await expect.poll(async () => (await run("show", group)).stdout).toMatch(/^ +0 +0 +2 +1 +1 +1$/m);
});

test("a call that times out exits with 3, but with 1 if it was only for a plan", async () => {
  const server = createServer((_, response) => {
    response.writeHead(504, { "content-type": "application/json" }).end('{"code":"deadline_exceeded"}');
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const url = `http://127.0.0.1:${port}`;
  expect(await runAt(url)).toMatchObject({ code: 3 });
  expect(await runAt(url, "pause", group)).toMatchObject({ code: 3 });
  for (const args of [
    ["restart", group, "--to", "earliest", "--dry-run"],
    ["restart", group, "--to", "earliest", "--yes"],
    ["clear-checkpoints", group, "--dry-run"],
  ])
    expect(await runAt(url, ...args)).toMatchObject({ code: 1, stderr: expect.stringContaining("failed") });
  server.close();
});

test.for([
  ["1 if it fails before it has begun", {}, 1],
  ["3 if it fails at one of its steps", { restart_step: "MOVING" }, 3],
] as const)("a reset that cannot reach the log exits with %s", async ([, metadata, code]) => {
  const handler = connectNodeAdapter({
    routes: (router) =>
      router.rpc(ConsumerAdminService.method.restartConsumer, ({ dryRun }) => {
        if (dryRun) return {};
        throw toConnectError({
          code: Code.Unavailable,
          reason: "KAFKA_UNAVAILABLE",
          message: "Away.",
          metadata,
        });
      }),
  });
  const server = createServer(handler).listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const result = await runAt(url, "restart", group, "--to", "earliest", "--yes");
  expect(result).toMatchObject({ code, stderr: expect.stringContaining("Away.") });
});

test("exits with 2 and explains invalid arguments", async () => {
  const wrong = await run("restart", group, "--to", "0=9,7=0", "--dry-run");
  expect(wrong).toMatchObject({ code: 2 });
  expect(wrong.stderr).toMatch(/explicit\.offsets\[0\]\.offset: .*\n.*explicit\.offsets\[1\]\.partition: /);
  for (const [args, message] of [
    [["pause"], "missing required argument 'group'"],
    [["restart", group], "--to must be"],
    [["start", group, "--wait", "61"], "Use 0 to 60 seconds"],
    [["sing", group], "unknown command 'sing'"],
  ] as const)
    expect(await run(...args)).toMatchObject({ code: 2, stderr: expect.stringContaining(message) as string });
});

test(
  "a destructive action runs after typing the group's name, but not after another word, Ctrl-C or Ctrl-D",
  { timeout: 120_000 },
  async () => {
    // A request that would be rejected fails before the prompt.
    await run("start", group, "--wait", "0");
    expect((await run("clear-checkpoints", group, "--dry-run")).stderr).toContain("is not stopped");
    await run("stop", group, "--wait", "0");
    const restart = ["restart", group, "--to", "earliest"];
    const clear = ["clear-checkpoints", group];
    async function typeAtPrompt(args: readonly string[], keys: string): Promise<Run> {
      const running = onTerminal(...args);
      await expect.poll(() => running.written, STARTUP).toContain(`Type ${group} to confirm: `);
      running.type(keys);
      return running.ended;
    }
    const snapshot = async (): Promise<string> => (await run("show", group)).stdout.replace(/oldest .*/, "");
    const before = await snapshot();
    const refused = [
      typeAtPrompt(restart, "yes\r"),
      typeAtPrompt(restart, "\u0003"),
      typeAtPrompt(clear, "\u0004"),
    ];
    for (const { code, stdout } of await Promise.all(refused)) {
      expect(code).toBe(1);
      expect(stdout).toMatch(/to confirm: \S*\s+Nothing was changed\.\s+$/);
    }
    await expect.poll(snapshot).toBe(before);
    const done = await typeAtPrompt(clear, `${group}\r`);
    expect(done).toMatchObject({
      code: 0,
      stdout: expect.stringContaining("Checkpoints cleared.") as string,
    });
  },
);
