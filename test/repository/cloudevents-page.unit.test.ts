import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { expect, it } from "vitest";

// docs/cloudevents.md names the tests for each rule. Update it when a test is renamed or removed.

function read(path: string): string {
  return readFileSync(fileURLToPath(new URL(`../../${path}`, import.meta.url)), "utf8");
}

/** The cells of each table row, excluding headers and separators. */
const rows = read("docs/cloudevents.md")
  .split("\n")
  .filter((line) => line.startsWith("|") && !line.startsWith("|---") && !line.startsWith("| section |"))
  .map((line) => line.slice(2, -2).split(" | "));

const shown = rows
  .flatMap((cells) => (cells.at(-1) ?? "").split("<br>"))
  .flatMap((text) => [...text.matchAll(/`(\S+\.test\.ts)` › (.+)$/g)])
  .map(([, file = "", title = ""]) => ({ file, title }));

/** Whether the title is the first argument of a `test` or `it` call in the file, including the `each` forms. */
function hasTest(file: string, title: string): boolean {
  const source = read(file);
  const literals = [JSON.stringify(title), `'${title}'`, `\`${title}\``];
  return literals.some((literal) => source.split(literal).slice(0, -1).some(endsInCall));
}

function endsInCall(before: string): boolean {
  return /(?:^|\n)\s*(?:test|it)\(\s*$/.test(before) || /\)\(\s*$/.test(before);
}

it("every test named in docs/cloudevents.md exists", () => {
  const missing = shown.filter(({ file, title }) => !hasTest(file, title));
  expect(missing).toEqual([]);
  expect(shown.length).toBeGreaterThan(80);
});

it("every rule in docs/cloudevents.md names a test or says who is responsible for it", () => {
  const bare = rows.filter((cells) => !/\.test\.ts` › |^(?:The |Not Weir's)/.test(cells.at(-1) ?? ""));
  expect(bare).toEqual([]);
  expect(new Set(rows.map(({ length }) => length))).toEqual(new Set([3, 4]));
});

it("partial titles, suite names and other text do not count as test titles", () => {
  const file = "core/cloudevents/attributes.test.ts";
  expect(hasTest(file, 'the name "data" is reserved')).toBe(true);
  expect(hasTest(file, "%s is required and not empty")).toBe(true);
  for (const title of ["the name", "is reserved", "REQUIRED", "CloudEvents, required attributes"]) {
    expect([title, hasTest(file, title)]).toEqual([title, false]);
  }
});
