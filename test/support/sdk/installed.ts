import { execFile } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";

import { INSTALL_MS } from "../install-limit.ts";

const run = promisify(execFile);
const ROOT = join(import.meta.dirname, "../../..");

/** A customer's project. */
export interface ScratchProject extends Disposable {
  readonly folder: string;
  /** Writes a file into the project. */
  write(name: string, content: string): void;
  /** Runs `npm install`, without the packages' scripts. */
  install(packages: readonly string[]): Promise<string>;
  /** Runs a program in the project, with this checkout's programs first on the PATH. Rejects with its output if it fails. */
  run(command: string, args: readonly string[], env?: Readonly<Record<string, string>>): Promise<string>;
}

/** The SDK's tarball in a project's folder. */
export interface PackedSdk {
  readonly tarball: string;
  /** The files in it. */
  readonly packed: readonly string[];
}

export const JEST = "jest@30.5.2";

/** Creates a copy of project/, with nothing installed. */
export function createProject(): ScratchProject {
  const folder = mkdtempSync(join(tmpdir(), "weir-sdk-"));
  const inProject: ScratchProject["run"] = async (command, args, env) => {
    const { stdout } = await run(command, args, {
      cwd: folder,
      env: { ...process.env, PATH: `${join(ROOT, "node_modules/.bin")}:${process.env["PATH"]}`, ...env },
      timeout: INSTALL_MS,
      maxBuffer: 16 * 1024 * 1024,
    });
    return stdout;
  };
  cpSync(join(import.meta.dirname, "../../sdk/project"), folder, { recursive: true });
  writeFileSync(join(folder, "package.json"), JSON.stringify({ private: true, type: "module" }));
  const flags = ["--prefer-offline", "--ignore-scripts", "--no-bin-links", "--no-audit", "--no-fund"];
  return {
    folder,
    write: (name, content) => writeFileSync(join(folder, name), content),
    install: (packages) => inProject("npm", ["install", ...flags, ...packages]),
    run: inProject,
    [Symbol.dispose]: () => rmSync(folder, { recursive: true, force: true }),
  };
}

/** Builds and packs the SDK of a checkout, as it would be published. */
export async function packSdk(project: ScratchProject): Promise<PackedSdk> {
  // A copy, because several test files may build at once.
  const sdk = join(project.folder, "sdk");
  cpSync(join(ROOT, "sdk"), sdk, { recursive: true, filter: (path) => !/\/sdk\/(dist|python)$/.test(path) });
  await project.run("node", [join(ROOT, "dev/package/build-sdk.ts"), join(sdk, "dist")]);
  const output = await project.run("npm", ["pack", "--ignore-scripts", "--json", sdk]);
  // npm 12 prints an object by package name, and older versions print an array.
  const [pack] = Object.values(JSON.parse(output) as object) as [Pack];
  rmSync(sdk, { recursive: true });
  return { tarball: join(project.folder, pack.filename), packed: pack.files.map(({ path }) => path) };
}

/** Creates a project with the SDK and the given packages. The SDK's peers have this repository's versions. */
export async function installPackedSdk(
  packages: readonly string[] = [],
): Promise<ScratchProject & PackedSdk> {
  using stack = new DisposableStack();
  const project = stack.use(createProject());
  const sdk = await packSdk(project);
  const { dependencies } = readJson<{ dependencies: Record<string, string> }>(join(ROOT, "package.json"));
  const { peerDependencies } = readJson<{ peerDependencies: object }>(join(ROOT, "sdk/package.json"));
  const peers = Object.keys(peerDependencies).map((name) => `${name}@${dependencies[name]}`);
  await project.install([sdk.tarball, ...peers, ...packages]);
  stack.move();
  return { ...project, ...sdk };
}

/** The fields used from the output of `npm pack --json`. */
interface Pack {
  readonly filename: string;
  readonly files: readonly { readonly path: string }[];
}

function readJson<T>(path: string): T {
  return JSON.parse(readFileSync(path, "utf8")) as T;
}
