import { expect, test } from "vitest";

import { csvRecord } from "./csv.ts";

test.each(["=1+1", "+1", "-1+1", "@SUM(A1)", "\t=1", " =1", "＝1", "\0=1", "\u200e=1", "'=1"])(
  "%j is written as text",
  (cell) => {
    expect(csvRecord([cell])).toBe(`"'${cell}"\r\n`);
  },
);

test("quotes, separators and negative numbers are preserved", () => {
  expect(csvRecord(['a "b"', "c,\nd", "-1.5"])).toBe('"a ""b""","c,\nd","-1.5"\r\n');
});
