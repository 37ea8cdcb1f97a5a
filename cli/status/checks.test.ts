import { expect, test } from "vitest";

import { type Consumer, ConsumerState } from "../../sdk/admin.ts";
import { checkConsumers, checkDeadLetters } from "./checks.ts";

function runningWith(...members: { error?: string; gone?: boolean }[]) {
  const consumer = {
    observedState: ConsumerState.RUNNING,
    lag: 1n,
    members: members.map((member) => ({ error: "", gone: false, ...member })),
  };
  return checkConsumers([consumer as Consumer]);
}

test("a running group has a problem if a live worker reports one", () => {
  expect(runningWith({}, { error: "PostgreSQL is slow" }, { error: "PostgreSQL is slow" })).toMatchObject([
    { status: "problem", detail: "running, workers: 3, lag: 1. PostgreSQL is slow" },
  ]);
  expect(runningWith({}, { error: "PostgreSQL is slow", gone: true })).toMatchObject([{ status: "ok" }]);
});

test("dead letters that were not replayed are a problem if the server does not count the unresolved ones", () => {
  const depth = { total: 5n, replayed: 2n };
  expect(checkDeadLetters(depth)).toMatchObject([
    { status: "problem", detail: expect.stringMatching(/^3 unresolved/) },
  ]);
  expect(checkDeadLetters({ ...depth, unresolved: 0n })).toMatchObject([{ status: "ok" }]);
});
