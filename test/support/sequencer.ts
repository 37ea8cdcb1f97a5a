import { statSync } from "node:fs";
import { relative } from "node:path";
import { BaseSequencer, type TestSpecification } from "vitest/node";

import { tierOf } from "./tiers.ts";

/** A file this small only calls a suite in a helper module. */
const SMALL_BYTES = 1_000;

/**
 * Starts the files that take long first, so that a run does not end with one of them and idle cores. In a fresh clone, vitest
 * orders files by size, which would put some of the longest last.
 */
export class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId, project }: TestSpecification): number => {
      if (project.config.isolate) return 0;
      if (tierOf(relative(this.ctx.config.root, moduleId)) === "unit") return 3;
      return statSync(moduleId).size < SMALL_BYTES ? 1 : 2;
    };
    return (await super.sort(files)).toSorted((a, b) => rank(a) - rank(b));
  }
}
