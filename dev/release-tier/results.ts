import { execFileSync } from "node:child_process";
import { appendFileSync, existsSync, mkdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";

// The results of the release tier are kept in git's own folder, with one file for each commit. So they outlast an
// interrupted run, a new install and a switch to another branch.

/** A test file, and the vitest project in which it runs. Some files run in two. */
export interface TestFile {
  readonly project: string;
  /** Its path in the repository. */
  readonly file: string;
}

/** How one run of a file has ended. */
export interface FileResult extends TestFile {
  readonly hasPassed: boolean;
  /** It had failed beside other files, and ran again without them. */
  readonly isAlone: boolean;
}

/** What the tier has shown so far for one commit. */
export interface TierResults {
  /** The files that have not passed, or undefined if the tier has never begun. */
  readonly missing: readonly TestFile[] | undefined;
  readonly passedOnlyAlone: readonly TestFile[];
}

/** A run begins with the list of all files. */
type Line = { readonly files: readonly TestFile[] } | FileResult;

/** The path of the results of the commit that is checked out in a folder. Undefined if the folder has uncommitted changes. */
export function resultsPathOf(root: string): string | undefined {
  const git = (...args: readonly string[]): string =>
    execFileSync("git", args, { cwd: root, encoding: "utf8" }).trim();
  if (git("status", "--porcelain") !== "") return undefined;
  const gitFolder = git("rev-parse", "--path-format=absolute", "--git-common-dir");
  return join(gitFolder, "weir-release-tier", `${git("rev-parse", "HEAD")}.jsonl`);
}

/** Appends a line to the results. */
export function record(path: string, line: Line): void {
  mkdirSync(dirname(path), { recursive: true });
  appendFileSync(path, `${JSON.stringify(line)}\n`);
}

/** Reads the results. The last result of each file counts. */
export function readResults(path: string): TierResults {
  let files: readonly TestFile[] | undefined;
  const latest = new Map<string, FileResult>();
  for (const line of readLines(path)) {
    if ("files" in line) files = line.files;
    else latest.set(describeFile(line), line);
  }
  return {
    missing: files?.filter((each) => latest.get(describeFile(each))?.hasPassed !== true),
    passedOnlyAlone: [...latest.values()].filter(({ hasPassed, isAlone }) => hasPassed && isAlone),
  };
}

function readLines(path: string): readonly Line[] {
  if (!existsSync(path)) return [];
  const lines = readFileSync(path, "utf8").trimEnd().split("\n");
  return lines.map((line) => JSON.parse(line) as Line);
}

/** Such as "test/a.release.test.ts (release)". */
export function describeFile({ project, file }: TestFile): string {
  return `${file} (${project})`;
}
