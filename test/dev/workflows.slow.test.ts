import { globSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";

import { findProgram, run } from "../support/programs/find.ts";
import { ROOT } from "../support/programs/package.ts";

const actionlint = findProgram("-version", ["actionlint"]);

// It also checks their scripts, if shellcheck is installed.
test.skipIf(actionlint === undefined)("GitHub's workflows pass actionlint", async () => {
  const workflows = globSync(join(ROOT, ".github/workflows/*"));
  expect(workflows).not.toEqual([]);
  expect(await run(actionlint!, workflows)).toBe("");
});
