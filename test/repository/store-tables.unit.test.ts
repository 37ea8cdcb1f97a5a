import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";

// The linter keeps other code from importing the event store's modules, but it cannot see into SQL.

const root = join(import.meta.dirname, "../..");
/** PostgreSQL's store owns the schema `events`, except for what every store needs, and OpenSearch's own tables. */
const STORE_TABLE =
  /\b(?:from|join|into|update|table|truncate|copy)\s+events\.(?!(?:duplicate|timeless_key|log_floor|row_group|committed_offsets|opensearch_\w+)\b)\w+/gi;

function tablesNamedIn(pattern: string, exclude: readonly string[] = []): readonly string[] {
  return globSync(pattern, { cwd: root, exclude: ["**/*.test.ts", "**/node_modules", ...exclude] }).flatMap(
    (file) =>
      Array.from(readFileSync(join(root, file), "utf8").matchAll(STORE_TABLE), ([sql]) => `${file}: ${sql}`),
  );
}

test("no SQL outside lib/event-store/postgres/ uses the event store's tables", () => {
  expect(tablesNamedIn("lib/event-store/postgres/fetch.ts")).not.toEqual([]);
  expect(
    tablesNamedIn("{lib/postgres,lib/event-store,server,workers}/**/*.ts", ["lib/event-store/postgres"]),
  ).toEqual([]);
});
