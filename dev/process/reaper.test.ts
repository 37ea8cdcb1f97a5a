import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it } from "vitest";

import { identify, isAlive } from "./identity.ts";

const reaperModule = join(import.meta.dirname, "reaper.ts");

/** Registers three children, unregisters the second, and prints their ids. */
const PARENT = `
import { spawn } from "node:child_process";
const { stopOnExit } = await import(process.argv[1]);
const pids = Array.from({ length: 3 }, () => spawn("sleep", ["60"], { detached: true, stdio: "ignore" }).pid);
const unregister = pids.map((pid) => stopOnExit(pid));
unregister[1]();
console.log(JSON.stringify(pids));
setInterval(() => {}, 1000);
`;

it("kills only the registered children when the parent is killed", async () => {
  const parent = spawn(process.execPath, ["--input-type=module", "-e", PARENT, reaperModule]);
  const [line] = (await once(parent.stdout.setEncoding("utf8"), "data")) as [string];
  const children = (JSON.parse(line) as number[]).map((pid) => {
    const identity = identify(pid);
    if (identity === undefined) throw new Error(`there is no process ${pid}`);
    return identity;
  });
  parent.kill("SIGKILL");
  await once(parent, "exit");
  await expect.poll(() => children.map(isAlive)).toEqual([false, true, false]);
  process.kill(children[1]?.pid ?? 0, "SIGKILL");
});

/** Registers two children that are slow to stop and record when they do. */
const ORDERLY = `
import { spawn } from "node:child_process";
const { stopOnExit } = await import(process.argv[1]);
const start = (name, signal) => {
  const script = 'trap "sleep 0.3; echo ' + name + ' >> $0; exit" ' + signal + '; echo ready; while :; do sleep 0.05; done';
  return spawn("sh", ["-c", script, process.argv[2]], { detached: true, stdio: ["ignore", "pipe", "ignore"] });
};
const [first, last] = [start("first", "INT"), start("last", "TERM")];
await Promise.all([first, last].map((each) => new Promise((resolve) => each.stdout.once("data", resolve))));
stopOnExit(first.pid, "SIGINT");
stopOnExit(last.pid, "SIGTERM");
console.log("registered");
setInterval(() => {}, 1000);
`;

it("stops them one at a time in reverse order, each with its own signal", async () => {
  const folder = mkdtempSync(join(tmpdir(), "weir-reaper-"));
  const file = join(folder, "ends");
  const parent = spawn(process.execPath, ["--input-type=module", "-e", ORDERLY, reaperModule, file]);
  await once(parent.stdout, "data");
  parent.kill("SIGKILL");
  await expect.poll(() => readFileSync(file, "utf8")).toBe("last\nfirst\n");
  rmSync(folder, { recursive: true });
});

it("does not keep an otherwise idle parent alive", async () => {
  const script = `const { stopOnExit } = await import(process.argv[1]); stopOnExit(process.ppid)();`;
  const parent = spawn(process.execPath, ["--input-type=module", "-e", script, reaperModule]);
  expect(await once(parent, "exit")).toEqual([0, null]);
});
