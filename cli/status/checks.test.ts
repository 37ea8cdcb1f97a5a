import { create } from "@bufbuild/protobuf";
import { expect, test } from "vitest";

import { ConsumerSchema, ConsumerState } from "../../sdk/gen/weir/admin/v1/consumer_pb.ts";
import { checkConsumers } from "./checks.ts";

const runningWith = (...members: { error?: string; gone?: boolean }[]) =>
  checkConsumers([create(ConsumerSchema, { observedState: ConsumerState.RUNNING, lag: 1n, members })]);

test("a running group has a problem if a live worker reports one", () => {
  expect(runningWith({}, { error: "PostgreSQL is slow" }, { error: "PostgreSQL is slow" })).toMatchObject([
    { status: "problem", detail: "running, workers: 3, lag: 1. PostgreSQL is slow" },
  ]);
  expect(runningWith({}, { error: "PostgreSQL is slow", gone: true })).toMatchObject([{ status: "ok" }]);
});
