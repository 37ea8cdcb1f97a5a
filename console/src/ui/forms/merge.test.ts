import { expect, test } from "vitest";

import { mergeEdits } from "./merge.ts";

/** Headers from texts such as "A=1". */
const headers = (...rows: string[]) => ({
  headers: rows.map((row) => ({ name: row.split("=")[0]!, value: row.split("=")[1]! })),
});

test("takes each side's changes, also within a group of fields, and keeps mine in a conflict", () => {
  const base = { name: "Shop", rate: "1", oauth: { scope: "a", audience: "a", resource: "a" } };
  const mine = { name: "Mine", rate: "2", oauth: { scope: "b", audience: "a", resource: "b" } };
  const theirs = { name: "Shop", rate: "2", oauth: { scope: "a", audience: "c", resource: "c" } };
  expect(mergeEdits({ base, mine, theirs })).toEqual({
    merged: { name: "Mine", rate: "2", oauth: { scope: "b", audience: "c", resource: "b" } },
    conflicts: [{ path: "oauth.resource", theirs: "c" }],
  });
});

test.each([
  { what: "different additions", base: [], mine: ["A=1"], theirs: ["B=2"], merged: ["A=1", "B=2"] },
  { what: "an addition and a removal", base: ["A=1"], mine: ["A=1", "B=2"], theirs: [], merged: ["B=2"] },
  { what: "a removal and an addition", base: ["A=1"], mine: [], theirs: ["A=1", "B=2"], merged: ["B=2"] },
  {
    what: "a blank row and a change",
    base: ["A=1"],
    mine: ["A=1", "="],
    theirs: ["A=2"],
    merged: ["A=2", "="],
  },
])("merges rows with $what", ({ base, mine, theirs, merged }) => {
  const versions = { base: headers(...base), mine: headers(...mine), theirs: headers(...theirs) };
  expect(mergeEdits(versions)).toEqual({ merged: headers(...merged), conflicts: [] });
});

test.each([
  { what: "both add, in any case", base: [], mine: ["A=1"], theirs: ["a=2"], saved: "2" },
  { what: "I change and they remove", base: ["A=1"], mine: ["A=2"], theirs: [], saved: undefined },
  { what: "I remove and they change", base: ["A=1"], mine: [], theirs: ["A=2"], saved: "2" },
])("reports a row that $what", ({ base, mine, theirs, saved }) => {
  const versions = { base: headers(...base), mine: headers(...mine), theirs: headers(...theirs) };
  expect(mergeEdits(versions)).toEqual({
    merged: headers(...mine),
    conflicts: [{ path: "headers[A]", theirs: saved }],
  });
});
