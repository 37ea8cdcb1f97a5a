import { Code } from "@connectrpc/connect";
import { expect, test } from "vitest";

import { reasonOf } from "./errors.ts";
import { toReadError } from "./read-errors.ts";

const withCode = (code: string): Error => Object.assign(new Error("failed"), { code });

test.each(["28P01", "53300", "25006", "40001"])("a read that fails with SQLSTATE %s is retryable", (code) => {
  const rejection = toReadError(withCode(code));
  expect(rejection).toMatchObject({ code: Code.Unavailable });
  expect(reasonOf(rejection!)).toBe("DATABASE_UNAVAILABLE");
});

test("an invalid query is a bug, not a client error", () => {
  expect(toReadError(withCode("42601"))).toBeUndefined();
});
