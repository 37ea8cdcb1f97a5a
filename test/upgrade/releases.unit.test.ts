import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";

import { CURRENT, VERSIONS } from "../support/programs/released.ts";

test("dev/releases.ts lists every release in the changelog", () => {
  const changelog = readFileSync(join(CURRENT, "CHANGELOG.md"), "utf8");
  const named = Array.from(
    changelog.matchAll(/^## (\d+\.\d+\.\d+)/gm),
    ([, version]) => version,
  ).toReversed();
  // A release cannot list its own commit, so the newest may be missing.
  expect([named, named.slice(0, -1)]).toContainEqual(VERSIONS);
});
