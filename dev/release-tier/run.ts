import { execFileSync } from "node:child_process";
import { join, relative } from "node:path";

import { printList } from "./print.ts";
import { describeFile, readResults, record, resultsPathOf, type TestFile } from "./results.ts";

/** The vitest projects of the release tier. */
export const RELEASE_PROJECTS: readonly string[] = ["release-alone", "release-kafka", "release"];

const VITEST = join(import.meta.dirname, "../../node_modules/vitest/vitest.mjs");
const REPORTERS = ["default", join(import.meta.dirname, "../../test/support/results-reporter.ts")];
/** A process that a signal has ended has an exit code above this. */
const SIGNAL_EXIT_CODE = 128;

/** Runs Node.js with these arguments, and returns its exit code. */
type RunNode = (args: readonly string[]) => Promise<number>;

/**
 * Runs the files of the release tier that have not passed at the current commit, and then runs each that failed alone.
 * Returns the exit code.
 */
export async function runReleaseTier(root: string, runNode: RunNode): Promise<number> {
  const path = resultsPathOf(root);
  if (path === undefined) {
    process.stderr.write(
      "The release tier records its results for a commit. Commit your changes, or name the files to run.\n",
    );
    return 1;
  }
  const files = listFiles(root);
  record(path, { files });
  process.env["WEIR_TEST_RESULTS"] = path;
  // A test that is skipped for lack of a program would count as a pass.
  process.env["WEIR_TEST_INTEROP"] = "required";

  for (const options of [[], ["--no-file-parallelism"]]) {
    const byProject = Map.groupBy(readResults(path).missing!, ({ project }) => project);
    for (const [project, missing] of byProject) {
      const selection = [`--root=${root}`, `--project=${project}`, ...missing.map(({ file }) => file)];
      const reporters = REPORTERS.map((each) => `--reporter=${each}`);
      const code = await runNode([VITEST, "run", ...selection, ...reporters, ...options]);
      if (code > SIGNAL_EXIT_CODE) return code;
    }
  }

  const { missing = [], passedOnlyAlone } = readResults(path);
  printList("These files passed only alone, so each has a race to fix", passedOnlyAlone.map(describeFile));
  printList("These files failed, and run again next time", missing.map(describeFile));
  process.stdout.write(
    `${files.length - missing.length} of ${files.length} files have passed at this commit.\n`,
  );
  return missing.length === 0 ? 0 : 1;
}

function listFiles(root: string): readonly TestFile[] {
  const projects = RELEASE_PROJECTS.map((project) => `--project=${project}`);
  const json = execFileSync(process.execPath, [VITEST, "list", ...projects, "--filesOnly", "--json"], {
    cwd: root,
    encoding: "utf8",
  });
  const listed = JSON.parse(json) as readonly { readonly file: string; readonly projectName: string }[];
  return listed.map(({ file, projectName }) => ({ project: projectName, file: relative(root, file) }));
}
