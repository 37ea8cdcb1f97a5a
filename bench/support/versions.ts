import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

import { checkOutReleased, LATEST_RELEASE, RELEASES } from "../../test/upgrade/released.ts";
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
  readonly postgresSettings: Readonly<Record<string, string>>;
}

/** The `parseArgs` options that {@link compareVersions} reads. `--against` takes any commit. */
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

/** Measures this checkout and another commit once per round, taking turns to go first, and prints each result's lines. */
export async function compareVersions<Result>(
  flags: Readonly<Record<keyof typeof VERSION_OPTIONS, string>>,
  describe: (result: Result) => readonly string[],
  measure: (version: Version) => Promise<Result>,
): Promise<Comparison<Result>> {
  const names = choose(flags.versions, ["current", "released"], "versions");
  using checkout = await checkOutReleased(flags.against);
  const roots = { current: ROOT, released: checkout.root };
  const results = { current: [] as Result[], released: [] as Result[] };
  for (let round = 0; round < positive(flags, "rounds"); round++) {
    for (const name of round % 2 === 0 ? names : names.toReversed()) {
      const result = await measure(await versionAt(roots[name]));
      results[name].push(result);
      process.stdout.write(`${name.padEnd(10)}${describe(result).join(`\n${" ".repeat(10)}`)}\n\n`);
    }
  }
  return {
    ...results,
    print(what, unit, target, valueOf) {
      if (names.length < 2) return;
      const [ours, theirs] = [results.current.map(valueOf), results.released.map(valueOf)];
      printRatio({ what, unit, target, ours, theirs, whose: `at ${flags.against}` });
    },
    printLimit(what, unit, limit, valueOf) {
      if (!names.includes("current")) return;
      const medianOf = (all: readonly Result[]): number => Math.round(spreadOf(all.map(valueOf)).median);
      const ours = medianOf(results.current);
      printRow({
        what,
        measured: `${ours} ${unit}`,
        baseline: names.length < 2 ? undefined : `${medianOf(results.released)} ${unit} at ${flags.against}`,
        ratio: String(ours),
        target: `≤ ${limit}`,
        isMet: ours <= limit,
      });
    },
  };
}

/** This checkout. */
export function currentVersion(): Promise<Version> {
  return versionAt(ROOT);
}

/** 0.1.0 has neither file, and runs with the defaults of Node.js and PostgreSQL. */
async function versionAt(root: string): Promise<Version> {
  const [flagsFile, settingsFile] = [
    join(root, "runtime/node-flags.json"),
    join(root, "dev/database/settings.ts"),
  ];
  const flags = (existsSync(flagsFile) ? JSON.parse(readFileSync(flagsFile, "utf8")) : {}) as Record<
    string,
    string[]
  >;
  const { LAUNCHER_SETTINGS = {} } = (
    existsSync(settingsFile) ? await import(pathToFileURL(settingsFile).href) : {}
  ) as { LAUNCHER_SETTINGS?: Record<string, string> };
  return {
    root,
    nodeFlags: (name) => [...(flags["all"] ?? []), ...(flags[name] ?? [])],
    postgresSettings: LAUNCHER_SETTINGS,
  };
}
