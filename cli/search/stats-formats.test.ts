import { parse } from "csv-parse/sync";
import { expect, test } from "vitest";
import { type Stats } from "../../sdk/index.ts";
import { STATS_FORMATS } from "./stats-formats.ts";

const UNPRINTABLE = ["a\nb", "a\r\nb", "a\tb", "a\u200eb", "a\u200fb", "a\u001b[2Jb"];
const QUERY = { by: ["data.k"] };

function statsOf(keys: readonly string[]): Stats {
  const groups = keys.map((key) => ({ key: [key], count: 1, erased: 0 }));
  return { groups, groupCount: keys.length, count: keys.length, complete: true } as unknown as Stats;
}

function cellsOf(keys: readonly string[], isTerminal: boolean): string[] {
  const csv = STATS_FORMATS.csv(statsOf(keys), QUERY, isTerminal);
  return parse(csv, { bom: true, from: 2 }).map(([key]) => key!);
}

test("CSV keeps every character of a key, unless it goes to a terminal", () => {
  const keys = [...UNPRINTABLE, "-5", "'s-Hertogenbosch"];
  expect(cellsOf(keys, false)).toEqual(keys);
  expect(cellsOf(keys, true).join("")).not.toMatch(/[\p{Cc}\p{Bidi_Control}]/u);
});

test("in CSV, a key that could be a formula stays text, and stays different from other keys", () => {
  const keys = ["=1", "'=1", "''=1", "\n=1", "\0=1", "\u200e@a", "-1+1"];
  expect(cellsOf(keys, false)).toEqual(keys.map((key) => `'${key}`));
});

test("a table shows different keys differently", () => {
  const rows = STATS_FORMATS.table(statsOf(UNPRINTABLE), QUERY, true).split("\n").slice(1, 7);
  expect(rows.map((row) => JSON.parse(row.split(" ")[0]!) as unknown)).toEqual(UNPRINTABLE);
});
