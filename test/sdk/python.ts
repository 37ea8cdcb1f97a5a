import { type ChildProcess, spawn } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { onTestFinished } from "vitest";

import { bundledWeir } from "../support/cli/bundled-weir.ts";
import { copyRepository } from "../support/programs/package.ts";
import { blocksOf } from "../support/markdown.ts";
import { CHECK_PYTHON, need, type Offer, offer, run } from "../support/programs/toolchains.ts";

// Installs sdk/python as its README says, in a new virtual environment.

export const TIMEOUT_MS = 600_000;
/** The oldest releases with wheels for Python 3.15. docs/reference/inbox.md lists the tested versions. */
export const OLDER_DRIVERS = "psycopg==3.3.6 psycopg-binary==3.3.6 psycopg-pool==3.2.8";
/** The files that the build and the tests read from the clone. The build leaves out what .gitignore lists. */
const CLONED = /^(\.gitignore$|proto\/|sdk\/python\/|test\/sdk\/python-examples\.txt$)/;
const BLOCKS = blocksOf("sdk/python/README.md");

const folder: string = mkdtempSync(join(tmpdir(), "weir-python-"));
const clone = join(folder, "clone");
export const project: string = join(folder, "project");
export const sources: string = join(clone, "sdk/python");

export const python: Offer<void> = await offer("the Python package", () =>
  need("python3", ["-c", `import ensurepip; ${CHECK_PYTHON}`], "Python 3.15 with venv"),
);

/** The variables of every script. Tests add to them. */
export const env: Record<string, string> = {
  WEIR: clone,
  PIP_CONSTRAINT: join(sources, "requirements-dev.txt"),
  // Python compiles the modules that it imports, which are a small part of those installed.
  PIP_COMPILE: "false",
  // On a machine that turns bytecode files off, every process would compile those modules again.
  PYTHONDONTWRITEBYTECODE: "",
  PIP_DISABLE_PIP_VERSION_CHECK: "true",
};

/** Runs a script in the project's folder, and returns its standard output. */
export async function bash(script: string, path: readonly string[] = [join(folder, "bin")]): Promise<string> {
  const PATH = [...path, join(project, ".venv/bin"), process.env["PATH"]].join(delimiter);
  const options = { cwd: project, env: { ...env, PATH }, timeout: TIMEOUT_MS };
  // Where no shell has started the tests, bash takes the socket on its input for ssh, and .bashrc could change the PATH.
  const { code, stdout, output } = await run(
    "bash",
    ["--norc", "-e", "-o", "pipefail", "-c", script],
    options,
  );
  if (code !== 0) throw new Error(`${script}\n${output}`);
  return stdout;
}

/** Starts a program of the virtual environment, which is killed when the test ends. */
export function start(command: string, cwd: string = project): { child: ChildProcess; output: () => string } {
  const child = spawn("bash", ["--norc", "-c", `exec ${project}/.venv/bin/${command} 2>&1`], {
    cwd,
    env: { ...process.env, ...env },
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  let output = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => (output += text));
  return { child, output: () => output };
}

/** Like `bash`, but every command of Node.js fails. */
export const withoutNode = (script: string): Promise<string> => bash(script, [join(folder, "no-node")]);

const SCRIPTS = BLOCKS.flatMap(({ language, text }) => (language === "sh" ? [text] : []));
/** The README's shell blocks after the one that installs. */
export const commands: readonly string[] = SCRIPTS.slice(1);
export const programs: readonly Readonly<Record<"name" | "text", string>>[] = BLOCKS.filter(
  ({ language }) => language === "python",
).map(({ text }) => ({
  name: /^# (\w+\.py)\n/.exec(text)![1]!,
  text,
}));

/** Installs the package and the README's programs. Returns what removes them. */
export async function installPackage(): Promise<() => void> {
  for (const name of ["project", "bin", "no-node"]) mkdirSync(join(folder, name));
  writeFileSync(join(folder, "bin/weir"), `#!/bin/sh\nexec ${bundledWeir()}\n`, { mode: 0o755 });
  for (const name of ["node", "npm", "npx"])
    writeFileSync(join(folder, "no-node", name), "#!/bin/sh\nexit 127\n", { mode: 0o755 });
  for (const { name, text } of programs) writeFileSync(join(project, name), text);
  await copyRepository(clone, CLONED);
  await withoutNode(SCRIPTS[0]!);
  return () => rmSync(folder, { recursive: true, force: true });
}

let installingTools: Promise<string> | undefined;

/** Installs pytest, ruff, mypy and the build backend, unless an earlier call has. */
export async function installTools(): Promise<void> {
  await (installingTools ??= bash(`pip install -r "$PIP_CONSTRAINT"`));
}
