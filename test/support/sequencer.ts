import { statSync } from "node:fs";
import { relative } from "node:path";
import { BaseSequencer, type TestSpecification } from "vitest/node";

import { tierOf } from "./tiers.ts";

/** A file this small only calls a suite in a helper module. */
const SMALL_BYTES = 1_000;

/** This file is short, but it builds and installs the package. */
const SLOW_SETUP = "test/dev/package.slow.test.ts";

/**
 * Starts the files that take long first, so that a run does not end with one of them and idle cores. In a fresh clone, vitest
 * orders files by size, which would put some of the longest last.
 *
 * The runs with faults each saturate the machine, and together they would starve the other files. So they are spread
 * evenly among the isolated files, and Python's scenarios, which have short leases, come after them.
 */
export class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const sorted = await super.sort(files);
    const pathOf = ({ moduleId }: TestSpecification): string => relative(this.ctx.config.root, moduleId);
    const hasFaults = (file: TestSpecification): boolean => pathOf(file).startsWith("test/faults/");
    const isolated = sorted.filter(({ project }) => project.config.isolate);
    const rank = (file: TestSpecification): number => {
      if (tierOf(pathOf(file)) === "unit") return 4;
      if (!file.project.config.isolate)
        return statSync(file.moduleId).size < SMALL_BYTES || pathOf(file) === SLOW_SETUP ? 2 : 3;
      if (pathOf(file).startsWith("test/sdk/python.")) return 1;
      const alike = isolated.filter((other) => hasFaults(other) === hasFaults(file));
      return alike.indexOf(file) / alike.length;
    };
    const ranks = new Map(sorted.map((file) => [file, rank(file)]));
    return sorted.toSorted((a, b) => ranks.get(a)! - ranks.get(b)!);
  }
}
