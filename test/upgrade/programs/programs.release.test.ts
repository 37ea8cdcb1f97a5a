/** @module-tag kafka */
import { afterAll, describe, test, vi } from "vitest";

import { INTENDED_BREAKS } from "../../../dev/intended-breaks.ts";
import { VERSION } from "../../../sdk/version.ts";
import { INSTALL_MS } from "../../support/install-limit.ts";
import { checkOutReleased, LATEST_RELEASE, RELEASES } from "../../support/programs/released.ts";
import { hasHistory } from "../../support/repository.ts";
import { applyEdit, replaceProduct, runReleasedTests } from "./released-tests.ts";

// A release's manual and examples stand in for its users' programs, because no later change can edit them to match.

/** The release's tests that run them, longest first. A pattern selects those tests from a file that also has others. */
const PROGRAMS: readonly (readonly [file: string, pattern?: string])[] = [
  ["test/docs/tutorials.release.test.ts"],
  ["test/docs/guides.release.test.ts"],
  ["test/docs/nextjs.release.test.ts"],
  ["test/docs/running-a-consumer.release.test.ts"],
  ["test/docs/consumers.slow.test.ts"],
  ["test/docs/backup.slow.test.ts"],
  ["test/sdk/python.slow.test.ts", "its README"],
  ["test/sdk/python-guides.release.test.ts"],
  ["test/examples/shop.release.test.ts"],
  ["test/examples/shop.slow.test.ts"],
];

vi.setConfig({ maxConcurrency: 3 });

const released = hasHistory() ? await checkOutReleased(RELEASES[LATEST_RELEASE]) : undefined;
afterAll(() => released?.[Symbol.dispose]());
if (released) {
  replaceProduct(released.root);
  // The tutorials install the package by its file's name, which has this checkout's version.
  applyEdit(released.root, {
    file: "docs/getting-started/first-event.md",
    from: `weir-platform-${LATEST_RELEASE}.tgz`,
    to: `weir-platform-${VERSION}.tgz`,
  });
  for (const edit of INTENDED_BREAKS.flatMap(({ edits = [] }) => edits)) applyEdit(released.root, edit);
}

describe.runIf(released)(`the documented programs of ${LATEST_RELEASE} keep working`, () => {
  for (const [file, pattern] of PROGRAMS)
    test.concurrent(`in ${file}`, { timeout: INSTALL_MS }, async ({ expect }) => {
      const { code, output } = await runReleasedTests(released!.root, file, pattern);
      expect(code, `Its output:\n${output}`).toBe(0);
      expect(output).toMatch(/Tests +\d+ passed/);
    });
});
