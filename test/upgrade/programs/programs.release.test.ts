import { afterAll, describe, expect, test, vi } from "vitest";

import { INSTALL_MS } from "../../support/install-limit.ts";
import { checkOutReleased, LATEST_RELEASE, RELEASES } from "../../support/programs/released.ts";
import { hasHistory } from "../../support/repository.ts";
import { DIFFERENCES } from "./differences.ts";
import { findPublicTests, replaceProduct, runReleasedTests } from "./released-tests.ts";

// A release's own tests and examples stand in for its users' programs, because no later change can edit them to match.

// As many files at a time as in the release's own runs.
vi.setConfig({ maxConcurrency: 4 });

const released = hasHistory() ? await checkOutReleased(RELEASES[LATEST_RELEASE]) : undefined;
afterAll(() => released?.[Symbol.dispose]());
if (released) replaceProduct(released.root);
const files = released ? findPublicTests(released.root) : [];

describe.runIf(released)(`the programs of ${LATEST_RELEASE} keep working`, () => {
  test("each expected difference is in a file that runs", () => {
    expect(DIFFERENCES.filter(({ file }) => !files.includes(file) && !file.endsWith(".py"))).toEqual([]);
  });

  for (const file of files)
    test.concurrent(`in ${file}`, { timeout: INSTALL_MS }, async ({ expect }) => {
      const { hasSucceeded, passedCount, failed, output } = await runReleasedTests(released!.root, file);
      const expected = DIFFERENCES.filter((each) => each.file === file).map((each) => each.test);
      expect(failed.toSorted(), `Its output:\n${output}`).toEqual(expected.toSorted());
      expect(hasSucceeded, `Its output:\n${output}`).toBe(expected.length === 0);
      expect(passedCount, `Its output:\n${output}`).toBeGreaterThan(0);
    });
});
