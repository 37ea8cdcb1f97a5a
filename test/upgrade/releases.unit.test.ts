import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";

import { INTENDED_BREAKS } from "../../dev/intended-breaks.ts";
import { CURRENT, LATEST_RELEASE, VERSIONS } from "../support/programs/released.ts";

const changelog = readFileSync(join(CURRENT, "CHANGELOG.md"), "utf8");

test("dev/releases.ts lists every release in the changelog", () => {
  const named = Array.from(
    changelog.matchAll(/^## (\d+\.\d+\.\d+)/gm),
    ([, version]) => version,
  ).toReversed();
  // A release cannot list its own commit, so the newest may be missing.
  expect([named, named.slice(0, -1)]).toContainEqual(VERSIONS);
});

test("every intended break names a row of the page that upgrades from the latest release", () => {
  const section = changelog.split(`### Upgrading from ${LATEST_RELEASE}\n`)[1]?.split("\n## ")[0] ?? "";
  const page = /docs\/operating\/upgrading-to-[\d.]+md/.exec(section)?.[0];
  const table = page === undefined ? "" : readFileSync(join(CURRENT, page), "utf8");
  expect(INTENDED_BREAKS.filter(({ step }) => !table.includes(`\n| ${step}`))).toEqual([]);
});
