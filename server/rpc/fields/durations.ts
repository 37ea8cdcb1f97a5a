import { type Duration } from "@bufbuild/protobuf/wkt";
import { type ViolationCollector } from "#core/violations.ts";

const UNITS = Object.entries({ day: 86_400_000, hour: 3_600_000, minute: 60_000 });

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
      `Must be from ${inWords(min)} to ${inWords(max)}, but is ${inWords(ms)}.`,
    );
  return Math.ceil(ms);
}

/** Not "30d", which the CLI accepts and the API does not. */
function inWords(ms: number): string {
  const [unit, size] = UNITS.find(([, each]) => ms >= each && ms % each === 0) ?? ["second", 1_000];
  return `${ms / size} ${unit}${ms === size ? "" : "s"}`;
}
