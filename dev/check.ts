import { spawn } from "node:child_process";
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { availableParallelism, constants, tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";

import { settingsPages } from "#runtime/settings-page.ts";
import { telemetryPage } from "#runtime/telemetry/telemetry-page.ts";

import { INTENDED_BREAKS } from "./intended-breaks.ts";
import { RELEASES } from "./releases.ts";

// `npm run check`: runs the static checks. Prints one line with the duration of each, then the output of those that
// failed. Arguments select checks by name (`npm run check -- types`), or leave one out (`--except=types`).

const root = fileURLToPath(new URL("..", import.meta.url));

/** The process groups of the running tools. Groups are needed because npm's buf is a wrapper around a child process. */
const running = new Set<number>();
let interruptedBy: NodeJS.Signals | undefined;
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.on(signal, interrupt);

/** Signals the tools, so that every check ends and removes its temporary files. */
function interrupt(signal: NodeJS.Signals): void {
  interruptedBy = signal;
  for (const group of running) {
    try {
      process.kill(-group, signal);
    } catch {
      // The tool has just exited.
    }
  }
}

/** A check resolves, optionally with a note, if it passes. Otherwise it rejects with the output to show. */
type Check = () => Promise<string | undefined>;

const sdkBuild = once(async () => await tool("node", "dev/package/build-sdk.ts"));

/** The compiler and the linter's type checker are written in Go. This trades memory for fewer garbage collections. */
const GO_ENV = { GOGC: "200" };

/** How many threads each of those two may check types with. Threads repeat each other's work, so only idle processors should get one. */
function threads(): string {
  return String(Math.min(4, Math.ceil(availableParallelism() / Math.min(2, selected.length))));
}

// Slowest first. The checks run concurrently, one per processor.
const CHECKS: Readonly<Record<string, Check>> = {
  lint: async () => await toolWith({ ...GO_ENV, GOMAXPROCS: threads() }, "oxlint"),
  types: async () => await toolWith(GO_ENV, "tsc", "-b", "--checkers", threads()),
  "sdk-build": sdkBuild,
  generated: checkGenerated,
  unused: async () => await tool("knip"),
  // Finds the code that only tests and benchmarks use. In knip.json, the patterns that end in "!" apply to it.
  "unused-in-production": async () => await tool("knip", "--production"),
  "sdk-types": async () => {
    await sdkBuild();
    // `npm pack` would build the SDK again, while publint reads it.
    const env = { npm_config_ignore_scripts: "true" };
    return await toolWith(env, "attw", "--pack", "sdk");
  },
  "sdk-package": async () => {
    await sdkBuild();
    return await tool("publint", "--strict", "sdk");
  },
  format: async () => await tool("oxfmt", "--check"),
  contract: async () => await tool("buf", "lint"),
  "contract-format": async () => {
    await tool("buf", "format", "proto", "--diff", "--exit-code");
    return await tool("buf", "format", "proto/vendor", "--diff", "--exit-code");
  },
  "contract-breaking": checkBreaking,
  settings: async () => {
    for (const [path, page] of settingsPages()) await checkPage(path, page, "lib/runtime/settings");
    return undefined;
  },
  telemetry: () =>
    checkPage(
      "docs/reference/telemetry.md",
      telemetryPage(),
      "lib/runtime/telemetry/instruments.ts and lib/runtime/telemetry/spans.ts",
    ),
};

/** Generates the code into a temporary folder, so that uncommitted changes are checked and nothing is overwritten. */
async function checkGenerated(): Promise<undefined> {
  using folder = temporaryFolder();
  await tool("buf", "generate", "--output", folder.path);
  const [committed, fresh] = [filesUnder(join(root, "sdk/gen")), filesUnder(join(folder.path, "sdk/gen"))];
  const different = [...new Set([...committed.keys(), ...fresh.keys()])]
    .filter((name) => committed.get(name) !== fresh.get(name))
    .map((name) => `  sdk/gen/${name}`);
  if (different.length === 0) return undefined;
  throw new Error(`Generated code differs from proto/; run \`npm run generate\`:\n${different.join("\n")}`);
}

/** Checks that the protos break the latest release only as intended. Only outside CI may the clone lack that release. */
async function checkBreaking(): Promise<string> {
  const [version, commit] = Object.entries(RELEASES).at(-1)!;
  if (!(await hasCommit(commit))) {
    const note = `not compared with ${version}, which this copy's git history lacks`;
    if (process.env["CI"] !== "true") return note;
    throw new Error(
      `The API was ${note}. Run \`git fetch --unshallow\`, or check out with \`fetch-depth: 0\`. ` +
        "If the history was rewritten, correct the commits in dev/releases.ts.",
    );
  }
  const found = await findBreaks(commit);
  const intended = INTENDED_BREAKS.flatMap(({ api = [] }) => api);
  const problems = [
    ...found.filter((line) => !intended.some((message) => line.endsWith(message))),
    ...intended
      .filter((message) => !found.some((line) => line.endsWith(message)))
      .map((message) => `Listed, but not found: ${message}`),
  ];
  if (problems.length === 0) return `compared with ${version}`;
  throw new Error(
    `The breaks of the API of ${version} differ from those in dev/intended-breaks.ts.\n${problems.join("\n")}`,
  );
}

/** The lines that `buf breaking` prints. They also hold any error that kept it from comparing. */
async function findBreaks(commit: string): Promise<readonly string[]> {
  using folder = temporaryFolder();
  // Recreate our layout for the release, because buf compares module by module.
  const archive = join(folder.path, "proto.tar");
  await git("archive", "--output", archive, commit, "proto");
  await tool("tar", "-xf", archive, "-C", folder.path);
  cpSync(join(root, "buf.yaml"), join(folder.path, "buf.yaml"));
  symlinkSync(join(root, "node_modules"), join(folder.path, "node_modules"));
  return await tool("buf", "breaking", ".", "--against", folder.path).then(
    () => [],
    (error: Error) => error.message.replace(/^\$ .*\n/, "").split("\n"),
  );
}

function hasCommit(commit: string): Promise<boolean> {
  return git("cat-file", "-e", `${commit}^{commit}`).then(
    () => true,
    () => false,
  );
}

/** Checks that a generated page is up to date. */
async function checkPage(path: string, page: string, source: string): Promise<undefined> {
  if (readFileSync(join(root, path), "utf8") === page) return undefined;
  throw new Error(`${path} differs from ${source}; run \`npm run config -- --markdown\`.`);
}

function once<T>(work: () => Promise<T>): () => Promise<T> {
  let result: Promise<T> | undefined;
  return () => (result ??= work());
}

function temporaryFolder(): Disposable & { readonly path: string } {
  const path = mkdtempSync(join(tmpdir(), "weir-check-"));
  return { path, [Symbol.dispose]: () => rmSync(path, { recursive: true, force: true }) };
}

/** The text of every file, by its path within the folder. */
function filesUnder(folder: string): ReadonlyMap<string, string> {
  const names = readdirSync(folder, { recursive: true, encoding: "utf8" });
  const files = names.filter((name) => name.endsWith(".ts")).sort();
  return new Map(files.map((name) => [name, readFileSync(join(folder, name), "utf8")]));
}

/** A CI checkout may belong to another user, and git then requires safe.directory. */
async function git(...args: readonly string[]): Promise<void> {
  await tool("git", "-c", "safe.directory=*", ...args);
}

/** Runs a tool from node_modules or PATH in the repository. Rejects with all its output if it fails. */
function tool(command: string, ...args: readonly string[]): Promise<undefined> {
  return toolWith({}, command, ...args);
}

/** Like `tool`, with additional environment variables. */
function toolWith(env: NodeJS.ProcessEnv, command: string, ...args: readonly string[]): Promise<undefined> {
  const PATH = [join(root, "node_modules/.bin"), process.env["PATH"]].join(delimiter);
  const { promise, resolve, reject } = Promise.withResolvers<undefined>();
  const child = spawn(command, args, {
    cwd: root,
    env: { ...process.env, ...env, PATH },
    stdio: "pipe",
    detached: true,
  });
  const { pid } = child;
  if (pid !== undefined) running.add(pid);
  const output: Buffer[] = [];
  child.stdout.on("data", (chunk: Buffer) => output.push(chunk));
  child.stderr.on("data", (chunk: Buffer) => output.push(chunk));
  child.once("error", (error) => reject(new Error(`${command} cannot be run: ${error.message}`)));
  child.once("close", (code) => {
    if (pid !== undefined) running.delete(pid);
    if (code === 0) resolve(undefined);
    else
      reject(
        new Error(`$ ${[command, ...args].join(" ")}\n${Buffer.concat(output).toString("utf8").trim()}`),
      );
  });
  return promise;
}

async function runChecks(names: readonly string[]): Promise<readonly string[]> {
  const waiting = [...names];
  const failures: string[] = [];
  const say = (started: number, verdict: string, name: string, note: string | undefined): void => {
    const seconds = ((performance.now() - started) / 1000).toFixed(1).padStart(6);
    process.stdout.write(
      `${seconds} s  ${verdict.padEnd(6)}  ${name}${note === undefined ? "" : ` (${note})`}\n`,
    );
  };
  const runner = async (): Promise<void> => {
    for (let name = waiting.shift(); name !== undefined && !interruptedBy; name = waiting.shift()) {
      const started = performance.now();
      try {
        say(started, "ok", name, await CHECKS[name]?.());
      } catch (error) {
        if (interruptedBy !== undefined) return;
        say(started, "FAILED", name, undefined);
        failures.push(`\n── ${name}\n${error instanceof Error ? error.message : String(error)}\n`);
      }
    }
  };
  await Promise.all(Array.from({ length: Math.max(2, availableParallelism()) }, runner));
  return failures;
}

const { positionals: requested, values } = parseArgs({
  allowPositionals: true,
  options: { except: { type: "string", multiple: true, default: [] } },
});
const unknown = [...requested, ...values.except].filter((name) => !Object.hasOwn(CHECKS, name));
if (unknown.length > 0) {
  process.stderr.write(
    `Unknown check: ${unknown.join(", ")}. Choose from ${Object.keys(CHECKS).join(", ")}.\n`,
  );
  process.exit(2);
}
const selected = requested.length > 0 ? requested : Object.keys(CHECKS);
const failures = await runChecks(selected.filter((name) => !values.except.includes(name)));
process.stdout.write(failures.join(""));
if (interruptedBy === undefined) process.exitCode = failures.length === 0 ? 0 : 1;
else process.exitCode = 128 + constants.signals[interruptedBy];
