import { expect, test } from "vitest";

import { describeError } from "./describe-error.ts";

const refused = Object.assign(
  new AggregateError([new Error("at ::1", { cause: "no IPv6" }), new Error("at 127.0.0.1")]),
  {
    code: "ECONNREFUSED",
  },
);
const cycle = new Error("a");
cycle.cause = new Error("b", { cause: cycle });

test.each([
  [
    new TypeError("fetch failed", { cause: refused }),
    "AggregateError (ECONNREFUSED); [1] no IPv6; which caused Error: at ::1; [2] Error: at 127.0.0.1; which caused TypeError: fetch failed",
  ],
  [Object.assign(new Error("Upstream failed"), { status: 503 }), "Error: Upstream failed (status 503)"],
  [cycle, "Error: b; which caused Error: a"],
  [new Error("a", { cause: { authorization: "secret" } }), "Error: a"],
  [new Error(`syntax error at or near "'Ada "L"'"`), "Error: syntax error"],
  [{ status: 1 }, 'The handler threw {"status":1}'],
  [1n, "The handler failed."],
])("describes %s", (thrown, text) => {
  expect(describeError(thrown)).toBe(text);
});

test("a long message leaves room for its cause", () => {
  const text = describeError(new Error("€".repeat(2_000), { cause: "disk full" }));
  expect(text).toContain("disk full");
  // Weir keeps 4 KiB of an error, and the message alone has 6,000 bytes.
  expect(new TextEncoder().encode(text).length).toBeLessThanOrEqual(4_096);
});
