import { create } from "@bufbuild/protobuf";
import { DurationSchema } from "@bufbuild/protobuf/wkt";
import { expect, test } from "vitest";

import { createRequestFields } from "./fields.ts";

function readDuration(seconds: bigint, nanos: number): number | undefined {
  const fields = createRequestFields();
  const ms = fields.duration("lease", create(DurationSchema, { seconds, nanos }), { min: 0, max: 60_000 });
  fields.throwIfInvalid();
  return ms;
}

test("a duration is rounded up to milliseconds", () => {
  expect(readDuration(1n, 999_999_999)).toBe(2_000);
  expect(readDuration(0n, 0)).toBe(0);
});

test.each([
  [0n, 1_000_000_000],
  [0n, 1_500_000_000],
  [5n, -1],
])("a duration of %s seconds and %s nanos is rejected, as Protobuf does not allow it", (seconds, nanos) => {
  expect(() => readDuration(seconds, nanos)).toThrow(`nanos is ${nanos}. Use 0 to 999999999`);
});
