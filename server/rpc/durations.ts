import { type Duration } from "@bufbuild/protobuf/wkt";
import { type ViolationCollector } from "#core/violations.ts";

/** The allowed values of a duration field, in milliseconds. */
export interface DurationRange {
  readonly min: number;
  readonly max: number;
}

/** Reads a duration field as milliseconds. Returns undefined if it is not set; adds a violation if it is out of range. */
export function readDuration(
  duration: Duration | undefined,
  field: string,
  { min, max }: DurationRange,
  violations: ViolationCollector,
): number | undefined {
  if (duration === undefined) return undefined;
  const ms = Number(duration.seconds) * 1_000 + duration.nanos / 1_000_000;
  if (ms < min || ms > max)
    violations.add(
      field,
      "INVALID_REQUEST",
      `Must be from ${min / 1_000}s to ${max / 1_000}s, but is ${ms / 1_000}s.`,
    );
  return Math.ceil(ms);
}
