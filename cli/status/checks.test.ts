import { expect, test } from "vitest";

import { type Consumer, ConsumerState } from "../../sdk/admin.ts";
import { checkConsumers } from "./checks.ts";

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
