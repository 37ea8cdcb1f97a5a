import { expect, test } from "vitest";

import { integer } from "./arguments.ts";

test("an option that allows 0 rejects a blank value", () => {
  expect(integer(0)("0")).toBe(0);
  for (const blank of ["", " "]) expect(() => integer(0)(blank)).toThrow("Use a whole number of at least 0.");
});
