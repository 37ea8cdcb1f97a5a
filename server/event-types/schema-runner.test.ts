import { Worker } from "node:worker_threads";
import { Code, ConnectError } from "@connectrpc/connect";
import { expect, onTestFinished, test, vi } from "vitest";

import { RetryInfoSchema } from "#gen/google/rpc/error_details_pb.ts";
import { reasonOf } from "../rpc/errors.ts";
import { createSchemaRunner } from "./schema-runner.ts";

const { signal } = new AbortController();
// The time limits are beyond the test's, so that only the limit under test can end a job.
const LIMITS = { concurrency: 1, queue: 1, waitMs: 600_000, cpuMs: 600_000, deadlineMs: 600_000, heapMb: 48 };
const VALID = { ok: true, value: [[]] };

test("a schema that needs too much memory is stopped, and the next one runs", { tags: "slow" }, async () => {
  await using runner = createSchemaRunner(LIMITS);
  // A million mismatches take about 150 MB.
  const schema = JSON.stringify({ items: { required: Array.from("abcdefghij") } });
  const payload = JSON.stringify(Array.from({ length: 100_000 }, () => ({})));
  await expect(runner.check(schema, [payload], signal)).rejects.toThrow("48 MB for one payload");
  expect(await runner.check(schema, ["[]"], signal)).toEqual(VALID);
});

test("rejects a job when the queue is full, and finishes the others", async () => {
  await using runner = createSchemaRunner(LIMITS);
  const check = () => runner.check("{}", ["1"], signal);
  const accepted = Promise.all([check(), check()]);
  await expect(check()).rejects.toThrow("Too many schema checks");
  expect(await accepted).toEqual([VALID, VALID]);
});

function describeError(cause: unknown) {
  const error = ConnectError.from(cause);
  const isRetried = error.findDetails(RetryInfoSchema).length > 0;
  return { code: error.code, reason: reasonOf(error), message: error.message, isRetried };
}

const ENDLESS = [JSON.stringify({ pattern: "^(?=a)(a+)+$" }), [`"${"a".repeat(100)}!"`], signal] as const;

test(
  "a pattern that backtracks without end is stopped once it has used its CPU time",
  { tags: "slow" },
  async () => {
    await using runner = createSchemaRunner({ ...LIMITS, cpuMs: 200 });
    expect(await runner.check(...ENDLESS).catch(describeError)).toMatchObject({
      reason: "SCHEMA_TOO_COMPLEX",
      message: expect.stringContaining("0.2 seconds of CPU time") as string,
    });
  },
);

test("a check that gets no CPU time is not too complex, and can be retried", { tags: "slow" }, async () => {
  const starved = vi.spyOn(Worker.prototype, "cpuUsage").mockResolvedValue({ user: 0, system: 0 });
  onTestFinished(() => starved.mockRestore());
  await using runner = createSchemaRunner({ ...LIMITS, cpuMs: 1, deadlineMs: 500 });
  expect(await runner.check(...ENDLESS).catch(describeError)).toMatchObject({
    code: Code.Unavailable,
    reason: "SCHEMA_CAPACITY",
    isRetried: true,
  });
});
