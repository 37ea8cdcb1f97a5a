import { expect, test } from "vitest";
import { errorText } from "./errors.ts";

function connectionError(port: number): Error {
  const cause = new Error(`connect ECONNREFUSED 127.0.0.1:${port}`);
  return new Error(`Connection to 127.0.0.1:${port} failed.`, { cause });
}

function bootstrapError(...ports: readonly number[]): Error {
  return new AggregateError(ports.map(connectionError), "Cannot connect to any broker.");
}

test("errorText lists each cause once, regardless of the order in which brokers were tried", () => {
  const text = errorText(
    new AggregateError([bootstrapError(1, 2), bootstrapError(2, 1)], "metadata failed 2 times."),
  );
  expect(text).toBe(
    "metadata failed 2 times: Cannot connect to any broker: connect ECONNREFUSED 127.0.0.1:1: connect ECONNREFUSED 127.0.0.1:2",
  );
  expect(
    errorText(new AggregateError([bootstrapError(2, 1), bootstrapError(1, 2)], "metadata failed 2 times.")),
  ).toBe(text);
  expect(errorText("no error")).toBe("no error");
});
