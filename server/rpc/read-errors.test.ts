import { Code } from "@connectrpc/connect";
import { expect, test } from "vitest";

import { StoreUnavailableError } from "#core/store/store.ts";

import { progressUnknown } from "../tail/errors.ts";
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

test("a store that knows that waiting will not help says so, without the details for its log", () => {
  class LostError extends StoreUnavailableError {
    override readonly clientMessage = "An index is lost.";
  }
  const rejection = toReadError(new LostError("There is no index weir-events-1."));
  expect(rejection).toMatchObject({ code: Code.Unavailable, rawMessage: "An index is lost." });
  expect(reasonOf(rejection!)).toBe("DATABASE_UNAVAILABLE");
});

test("an error says nothing about ingest, which may need the same database", () => {
  const errors = [
    toReadError(withCode("ECONNREFUSED")),
    toReadError(withCode("42P01"), { behind: "the schema is behind" }),
    progressUnknown({ behind: undefined }),
  ];
  expect(errors.map((error) => error?.rawMessage)).toEqual([
    "PostgreSQL is unavailable. Retry later.",
    "Cannot read from the database, because the schema is behind. Retry when the schema is up to date.",
    "PostgreSQL is unavailable, so the tail cannot start. Retry later.",
  ]);
});
