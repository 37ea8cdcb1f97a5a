import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify, stripVTControlCharacters } from "node:util";

import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";

import { DesiredState } from "#gen/weir/admin/v1/consumer_pb.ts";

import { consumers } from "../../cli/consumers/consumers.ts";
import { createClients } from "../server/clients.ts";
import { publish } from "../server/dead-letters/poison.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { type Run, type Running, startCommand } from "./command.ts";

const ROOT = join(import.meta.dirname, "../..");

/** A command is a process that has to start first. */
const patience = { timeout: 60_000 };

let weir: Weir;
let token: string;
let group: string;
beforeAll(async () => {
  weir = await startWeir();
  token = await weir.token();
  group = weir.topic.replace("events", "persist");
  await publish(weir, [{ value: Buffer.from("1") }, { value: Buffer.from("2") }]);
});
afterAll(() => weir[Symbol.asyncDispose]());

/** Runs the command in this process. */
async function run(...args: readonly string[]): Promise<Run> {
  const written = { stdout: "", stderr: "" };
  const spies = (["stdout", "stderr"] as const).map((stream) =>
    vi.spyOn(process[stream], "write").mockImplementation((text: unknown, done?: unknown) => {
      written[stream] += stripVTControlCharacters(String(text));
      if (typeof done === "function") done();
      return true;
    }),
  );
  try {
    const code = await consumers(["--url", weir.baseUrl, "--token", token, ...args]);
    return { code, ...written };
  } finally {
    for (const spy of spies) spy.mockRestore();
  }
}

/** Runs the command on a terminal; it does not outlive the test. */
function onTerminal(...args: readonly string[]): Running {
  const env = { WEIR_URL: weir.baseUrl, WEIR_TOKEN: token };
  const running = startCommand(["consumers", ...args], { cwd: tmpdir(), env, isOnTerminal: true });
  onTestFinished(() => running.type("\u0003"));
  return running;
}

test("groups are listed and shown, with what is not known said to be so", async () => {
  const listed = await run();
  expect(listed).toMatchObject({ code: 0 });
  expect(listed.stdout).toMatch(new RegExp(`^group .*\\n${group} +RUNNING +without workers +0 +2 `));
  const shown = await run("show", group);
  expect(shown.stdout).toContain(`${group} is to be RUNNING`);
  expect(shown.stdout).toMatch(/^ +0 +0 +2 +\? +\? +2$/m);
  expect(await run("show", "nobody")).toMatchObject({ code: 1 });
});

test("a command is done once however often it is given, and says how the same is done by buf curl", async () => {
  const paused = await run("pause", group, "--wait", "0");
  expect(paused).toMatchObject({ code: 0 });
  expect(paused.stdout).toContain(`${group} is to be PAUSED, as alice said`);
  const [line] = paused.stderr.split("\n");
  expect(line).toMatch(/^npx buf curl /);
  const env = { ...process.env, WEIR_TOKEN: token };
  const again = await promisify(execFile)("sh", ["-c", line!], { cwd: ROOT, env });
  expect(JSON.parse(again.stdout)).toMatchObject({ from: "DESIRED_STATE_PAUSED" });
  expect((await run("pause", group, "--wait", "0")).stdout).toContain("Nothing had to be changed.");
});

test("a command that another overtakes while it waits ends with 1, and with what the group is to do now", async () => {
  const { consumers: other } = createClients(weir.baseUrl, await weir.token({ sub: "bob" }));
  const name = `consumers/${group}`;
  // Nobody is there to start.
  const started = run("start", group, "--wait", "60");
  const desired = async () => (await other.getConsumer({ name })).consumer?.desiredState;
  await expect.poll(desired).toBe(DesiredState.RUNNING);
  await other.stopConsumer({ name });
  const { code, stdout, stderr } = await started;
  expect({ code, stdout }).toEqual({ code: 1, stdout: "" });
  expect(stderr).toContain("it is to be STOPPED, as bob said");
  await other.startConsumer({ name });
});

test("a command that is left while it waits is done all the same, and the audit says both", async () => {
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

test("a restart shows its plan, and is done by somebody who is asked, or with --yes", async () => {
  // Of a log that is new to the group nothing is read again, and yet all of it is read.
  expect((await run("restart", group, "--to", "earliest", "--plan")).stdout).toMatch(
    /^ +0 +- +0 +\+ 2 read of a new log$[^]*^Beside these 2 are read of logs that are new to the group\.$/m,
  );
  const plan = await run("restart", group, "--to", "0=1", "--plan");
  expect(plan).toMatchObject({ code: 0 });
  expect(plan.stdout).toMatch(/^ +0 +- +1 +- 1 passed over$/m);
  const unasked = await run("restart", group, "--to", "0=1");
  expect(unasked).toMatchObject({ code: 1, stdout: plan.stdout });
  expect(unasked.stderr).toContain("Give --yes");
  const done = await run("restart", group, "--to", "0=1", "--yes", "--wait", "0");
  expect(done).toMatchObject({ code: 0 });
  expect(done.stdout).toContain("last restart: by alice");
  await expect.poll(async () => (await run("show", group)).stdout).toMatch(/^ +0 +0 +2 +1 +1 +1$/m);
});

test("where nothing answers in time it ends with 3, as nothing is known", async () => {
  const server = createServer((_, response) => {
    response.writeHead(504, { "content-type": "application/json" }).end('{"code":"deadline_exceeded"}');
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  expect(await run("--url", `http://127.0.0.1:${port}`)).toMatchObject({ code: 3 });
  server.close();
});

test("what is wrong with a command ends it with 2, and with what to give", async () => {
  const wrong = await run("restart", group, "--to", "0=9,7=0", "--plan");
  expect(wrong).toMatchObject({ code: 2 });
  expect(wrong.stderr).toMatch(/explicit\.offsets\[0\]\.offset: .*\n.*explicit\.offsets\[1\]\.partition: /);
  for (const args of [["pause"], ["restart", group], ["start", group, "--wait", "61"], ["sing", group]])
    await expect(run(...args)).rejects.toThrow(/^(Give one group|--to: |--wait: |There is no)/);
});

test("what cannot be undone is done once the group's name is typed, and not for another word, Ctrl-C or Ctrl-D", async () => {
  // Nobody is asked for what would be refused.
  await run("start", group, "--wait", "0");
  expect((await run("clear-checkpoints", group, "--plan")).stderr).toContain("is not stopped");
  await run("stop", group, "--wait", "0");
  const restart = ["restart", group, "--to", "earliest"];
  const clear = ["clear-checkpoints", group];
  async function answer(args: readonly string[], keys: string): Promise<Run> {
    const running = onTerminal(...args);
    await expect.poll(() => running.written, patience).toContain(`Type ${group} to do it: `);
    running.type(keys);
    return running.ended;
  }
  const asItIs = async (): Promise<string> => (await run("show", group)).stdout.replace(/oldest .*/, "");
  const before = await asItIs();
  const refused = [answer(restart, "yes\r"), answer(restart, "\u0003"), answer(clear, "\u0004")];
  for (const { code, stdout } of await Promise.all(refused)) {
    expect(code).toBe(1);
    expect(stdout).toMatch(/to do it: \S*\s+Nothing was changed\.\s+$/);
  }
  expect(await asItIs()).toBe(before);
  const done = await answer(clear, `${group}\r`);
  expect(done).toMatchObject({ code: 0, stdout: expect.stringContaining("They are forgotten.") as string });
}, 120_000);

test("on a terminal --watch shows the groups as they are, over a server that goes and comes, until Ctrl-C", async () => {
  await run("stop", group, "--wait", "0");
  const watching = onTerminal("--watch");
  const screen = (): string => stripVTControlCharacters(watching.written.split("\u001b[H\u001b[J").at(-1)!);
  await expect
    .poll(screen, patience)
    .toMatch(new RegExp(`^npx buf curl .*\\s+group .*\\s+${group} +STOPPED`));
  weir.server.kill();
  await expect.poll(screen, patience).toContain(`${weir.baseUrl} is asked again`);
  await weir.restartServer();
  await expect.poll(screen, patience).toMatch(new RegExp(`${group} +STOPPED`));
  await run("start", group, "--wait", "0");
  await expect.poll(screen, patience).toMatch(new RegExp(`${group} +RUNNING`));
  watching.type("\u0003");
  expect((await watching.ended).code).toBe(0);
}, 120_000);
