import { expect, test } from "vitest";
import { isUnsent } from "./unsent.ts";

test.each([
  ["connect", true],
  ["read", false],
  ["write", false],
])("an unreachable network during %s counts as unsent: %s", (syscall, unsent) => {
  const cause = Object.assign(new Error(`${syscall} ENETUNREACH`), { code: "ENETUNREACH", syscall });
  expect(isUnsent(new TypeError("fetch failed", { cause }))).toBe(unsent);
});
