import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { promisify } from "node:util";

import { type ClientTask } from "./child-task.ts";

/**
 * Installs the Python SDK of the version at `options.root` in a new virtual environment, and starts a script in it. The
 * script reads the options, and then each message, as a line of JSON.
 */
export async function startPythonTask(
  script: string,
  options: { readonly root: string },
): Promise<ClientTask> {
  await using stack = new AsyncDisposableStack();
  const folder = mkdtempSync(join(tmpdir(), "weir-bench-python-"));
  stack.defer(() => rmSync(folder, { recursive: true, force: true }));
  const [exec, python] = [promisify(execFile), join(folder, "bin/python")];
  // Both versions get this checkout's libraries.
  const constraints = join(import.meta.dirname, "../../sdk/python/requirements-dev.txt");
  const packages = [join(options.root, "sdk/python"), "psycopg[binary,pool]"];
  await exec("python3", ["-m", "venv", folder]);
  await exec(python, ["-m", "pip", "install", "--no-compile", "--constraint", constraints, ...packages]);
  const child = spawn(python, [script], {
    stdio: ["pipe", "pipe", "inherit"],
  });
  const exited = once(child, "exit");
  stack.defer(async () => void (child.kill(), await exited));
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  child.stdin.write(`${JSON.stringify(options)}\n`);
  const owned = stack.move();
  return {
    async ask(message) {
      child.stdin.write(`${JSON.stringify(message)}\n`);
      const line = await lines.next();
      if (line.done === true) throw new Error(`${script} has ended.`);
      return JSON.parse(line.value) as unknown;
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}
