import { type Timestamp } from "@bufbuild/protobuf/wkt";
import { type ViolationCollector } from "#core/violations.ts";
import { toMicros } from "../mappers.ts";

/** Reads the optional fields `since` and `until` as microseconds since 1970. Adds a violation for a bad time or an empty range. */
export function readTimeRange(
  request: { readonly since?: Timestamp | undefined; readonly until?: Timestamp | undefined },
  violations: ViolationCollector,
  sinceField = "since",
  untilField = "until",
): { readonly since: bigint | undefined; readonly until: bigint | undefined } {
  const read = (field: string, time: Timestamp | undefined): bigint | undefined => {
    const micros = time && toMicros(time);
    if (time !== undefined && micros === undefined)
      violations.add(
        field,
        "INVALID_REQUEST",
        "The time must be in the years 0001 to 9999, with nanos from 0 to 999,999,999.",
      );
    return micros;
  };
  const [since, until] = [read(sinceField, request.since), read(untilField, request.until)];
  if (since !== undefined && until !== undefined && until <= since)
    violations.add(untilField, "INVALID_REQUEST", `Must be later than ${sinceField}.`);
  return { since, until };
}
