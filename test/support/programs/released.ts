import { execFile } from "node:child_process";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { promisify } from "node:util";

import { RELEASES } from "../../../dev/releases.ts";

export { RELEASES };
/** A released version. */
export type Release = keyof typeof RELEASES;
/** All released versions, oldest first. */
export const VERSIONS = Object.keys(RELEASES) as readonly Release[];
/** The version that CI upgrades from, and that benchmarks compare with. */
export const LATEST_RELEASE: Release = VERSIONS.at(-1)!;
/** This checkout. */
export const CURRENT: string = join(import.meta.dirname, "../../..");

const KAFKA_CLIENT = "@platformatic/kafka";

/** A commit's files, in a temporary folder. */
export interface Released extends Disposable {
  readonly root: string;
  /** Runs one of its programs to the end, and returns what it printed. */
  run(entry: string, args: readonly string[], env: Readonly<Record<string, string>>): Promise<string>;
}

/** Whether a version is `first` or a later one. */
export function isAtLeast(version: Release, first: Release): boolean {
  return VERSIONS.indexOf(version) >= VERSIONS.indexOf(first);
}

/** Extracts a commit from git history. It runs on this checkout's dependencies. */
export async function checkOutReleased(commit: string): Promise<Released> {
  const exec = promisify(execFile);
  const root = realpathSync(mkdtempSync(join(tmpdir(), "weir-released-")));
  const archive = join(root, "released.tar");
  await exec("git", ["-c", "safe.directory=*", "archive", "--output", archive, commit], {
    cwd: CURRENT,
  }).catch((cause: unknown) => {
    throw new Error(`Commit ${commit} is not in this clone. Run: git fetch --unshallow`, {
      cause,
    });
  });
  await exec("tar", ["-xf", archive, "-C", root]);
  linkDependencies(root);
  return {
    root,
    run: async (entry, args, env) =>
      (await exec(process.execPath, [entry, ...args], { cwd: root, env })).stdout,
    [Symbol.dispose]: () => rmSync(root, { recursive: true, force: true }),
  };
}

/**
 * Links this checkout's packages into a commit's folder. A commit refuses any version of @platformatic/kafka but its own,
 * so package.json also installs each released version of it, as `platformatic-kafka-VERSION`.
 */
function linkDependencies(root: string): void {
  const [from, to] = [join(CURRENT, "node_modules"), join(root, "node_modules")];
  const [wanted, current] = [root, CURRENT].map((folder) => {
    const { dependencies } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8")) as {
      dependencies: Record<string, string>;
    };
    return dependencies[KAFKA_CLIENT];
  });
  if (wanted === current) return symlinkSync(from, to);

  const alias = `platformatic-kafka-${wanted}`;
  if (!existsSync(join(from, alias)))
    throw new Error(
      `This commit needs its Kafka client. Run: npm install -D ${alias}@npm:${KAFKA_CLIENT}@${wanted}`,
    );
  const scope = dirname(KAFKA_CLIENT);
  mkdirSync(join(to, scope), { recursive: true });
  const names = [...readdirSync(from), ...readdirSync(join(from, scope)).map((name) => `${scope}/${name}`)];
  for (const name of names)
    if (name !== scope) symlinkSync(join(from, name === KAFKA_CLIENT ? alias : name), join(to, name));
}

/** The path of a file of lib/ in a checkout of any version. Up to 0.7.1, the libraries are at the top level. */
export function libraryFile(root: string, path: string): string {
  return join(root, existsSync(join(root, "lib")) ? "lib" : "", path);
}
