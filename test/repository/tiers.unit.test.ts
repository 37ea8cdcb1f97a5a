import { globSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";

import { hasBothLogsTag, hasKafkaTag } from "../support/kafka.ts";
import { hasSlowCases, tierOf } from "../support/tiers.ts";
import { describeSlowest } from "../support/totals.ts";

test.each([
  ["lib/core/filter/parse.test.ts", "unit"],
  ["test/docs/links.unit.test.ts", "unit"],
  ["test/server/slow-client.test.ts", "integration"],
  ["test/dev/start.slow.test.ts", "slow"],
  ["lib/runtime/process.slow.test.ts", "slow"],
  ["test/dev/start.release.test.ts", "release"],
])("the tier of %s is %s", (file, tier) => {
  expect(tierOf(file)).toBe(tier);
});

test("an integration test that uses the event log directly also runs on Kafka", () => {
  const usesLog = /\b(readLog|openLogOf|openWorkerFixture|usePoisoned|useTails)\(/;
  const files = globSync("test/**/*.test.ts").filter(
    (file) => tierOf(file) === "integration" && usesLog.test(readFileSync(file, "utf8")),
  );
  expect(files).not.toEqual([]);
  expect(files.filter((file) => !hasBothLogsTag(file) && !hasKafkaTag(file))).toEqual([]);
});

test("no helper module tags a test as slow, because the slow tier looks for the tag in test files", () => {
  const helpers = globSync("test/**/*.ts", { exclude: ["**/*.test.ts"] });
  expect(helpers.filter(hasSlowCases)).toEqual([]);
});

test("a run lists its ten slowest files, slowest first", () => {
  const times = [3, 120, 1, 9, 10, 4, 0, 8, 5, 7, 6, 2.04].map((seconds) => ({
    file: `f${seconds}`,
    seconds,
  }));
  const lines = describeSlowest(times).trimEnd().split("\n");
  expect(lines).toHaveLength(11);
  expect(lines.slice(0, 3)).toEqual(["The slowest files:", "  120.0 s  f120", "   10.0 s  f10"]);
  expect(lines.at(-1)).toBe("    2.0 s  f2.04");
});
