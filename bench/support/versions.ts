import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

import { checkOutReleased, LATEST_RELEASE, RELEASES } from "../../test/support/programs/released.ts";
import { choose, positive } from "./options.ts";
import { printRow } from "./report.ts";
import { printRatio, type Target } from "./rounds.ts";
import { spreadOf } from "./statistics.ts";

const ROOT = join(import.meta.dirname, "../..");

/** A version of Weir, as its own `npm start` would run it. */
export interface Version {
  /** The folder with its source. */
  readonly root: string;
  /** The Node.js flags of a process. */
  readonly nodeFlags: (name: "serve" | "server" | "workers") => readonly string[];
  /** The environment variables that tune the memory allocator of a process. */
  readonly allocatorSettings: (name: "serve" | "server" | "workers") => Readonly<Record<string, string>>;
  readonly postgresSettings: Readonly<Record<string, string>>;
}

/** The `parseArgs` options that {@link compareVersions} reads. `--against` takes any commit since 0.8.0. */
export const VERSION_OPTIONS: Readonly<
  Record<"against" | "versions" | "rounds", { type: "string"; default: string }>
> = {
  against: { type: "string", default: RELEASES[LATEST_RELEASE] },
  versions: { type: "string", default: "current,released" },
  rounds: { type: "string", default: "3" },
};

/** The results of both versions, round by round. */
export interface Comparison<Result> {
  readonly current: readonly Result[];
  readonly released: readonly Result[];
  /** Prints one value of the results, and the ratio of current to released. Prints nothing unless both were run. */
  print(what: string, unit: string, target: Target, valueOf: (result: Result) => number): void;
  /** Prints the median of one value, and whether this checkout keeps within a limit. Prints nothing unless it was run. */
  printLimit(what: string, unit: string, limit: number, valueOf: (result: Result) => number): void;
}

/**
 * Measures this checkout and another commit once per round, taking turns to go first, and prints each result's lines. The
 * comma-separated commits of `also` are measured and compared like this checkout.
 */
export async function compareVersions<Result>(
  flags: Readonly<Record<keyof typeof VERSION_OPTIONS, string> & { also?: string }>,
  describe: (result: Result) => readonly string[],
  measure: (version: Version, isBaseline: boolean) => Promise<Result>,
): Promise<Comparison<Result>> {
  const names = [
    ...(flags.also?.split(",") ?? []),
    ...choose(flags.versions, ["current", "released"], "versions"),
  ];
  using checkouts = new DisposableStack();
  const roots = new Map([["current", ROOT]]);
  for (const name of names.filter((each) => each !== "current"))
    roots.set(name, checkouts.use(await checkOutReleased(name === "released" ? flags.against : name)).root);
  const results = new Map(names.map((name): [string, Result[]] => [name, []]));
  for (let round = 0; round < positive(flags, "rounds"); round++) {
    for (const name of round % 2 === 0 ? names : names.toReversed()) {
      const result = await measure(await versionAt(roots.get(name)!), name === "released");
      results.get(name)!.push(result);
      process.stdout.write(`${name.padEnd(9)} ${describe(result).join(`\n${" ".repeat(10)}`)}\n\n`);
    }
  }
  const released = results.get("released");
  const compared = [...results]
    .filter(([name]) => name !== "released")
    .map(([name, all]) => ({ suffix: name === "current" ? "" : ` (${name})`, all }));
  const whose = `at ${flags.against}`;
  return {
    current: results.get("current") ?? [],
    released: released ?? [],
    print(what, unit, target, valueOf) {
      if (released === undefined) return;
      const theirs = released.map(valueOf);
      for (const { suffix, all } of compared)
        printRatio({ what: what + suffix, unit, target, ours: all.map(valueOf), theirs, whose });
    },
    printLimit(what, unit, limit, valueOf) {
      const medianOf = (all: readonly Result[]): number => Math.round(spreadOf(all.map(valueOf)).median);
      for (const { suffix, all } of compared) {
        const ours = medianOf(all);
        printRow({
          what: what + suffix,
          measured: `${ours} ${unit}`,
          baseline: released && `${medianOf(released)} ${unit} ${whose}`,
          ratio: String(ours),
          target: `≤ ${limit}`,
          isMet: ours <= limit,
        });
      }
    },
  };
}

/** This checkout. */
export function currentVersion(): Promise<Version> {
  return versionAt(ROOT);
}

/** The version in a folder. */
export async function versionAt(root: string): Promise<Version> {
  const flagsFile = join(root, "lib/runtime/node-flags.json");
  const flags = JSON.parse(readFileSync(flagsFile, "utf8")) as Record<string, string[]>;
  const allocatorFile = join(root, "lib/runtime/allocator.json");
  const allocator = existsSync(allocatorFile)
    ? (JSON.parse(readFileSync(allocatorFile, "utf8")) as Record<string, Record<string, string>>)
    : {};
  const { LAUNCHER_SETTINGS } = (await import(
    pathToFileURL(join(root, "dev/database/settings.ts")).href
  )) as {
    LAUNCHER_SETTINGS: Record<string, string>;
  };
  return {
    root,
    nodeFlags: (name) => [...(flags["all"] ?? []), ...(flags[name] ?? [])],
    allocatorSettings: (name) => allocator[name] ?? {},
    postgresSettings: LAUNCHER_SETTINGS,
  };
}
