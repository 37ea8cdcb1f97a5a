import { type Timestamp } from "@bufbuild/protobuf/wkt";
import { DAY_MS, HOUR_MS } from "#core/time-units.ts";
import { createViolationCollector, type ViolationCollector } from "#core/violations.ts";
import { type Check, type FieldChecks } from "#destinations/driver.ts";
import { valueOf } from "../errors.ts";
import { toMicros } from "../mappers.ts";

/**
 * Reads the fields of one request and collects their violations, so that one error can list them all. `check` reports
 * INVALID_REQUEST, and `add` any other reason. The values that were read are valid once `throwIfInvalid` has returned.
 */
export interface RequestFields extends ViolationCollector, FieldChecks {
  /** Reads an optional time as microseconds since 1970. */
  time(field: string, time: Timestamp | undefined): bigint | undefined;
  /** Reads two optional times, of which the second must be later. The fields are "since" and "until" by default. */
  timeRange(range: Partial<Range<Timestamp>>, sinceField?: string, untilField?: string): Range<bigint>;
  /** Returns the checks for the fields of the message at `path`. */
  within(path: string): FieldChecks;
  /** @throws ConnectError listing every violation so far. */
  throwIfInvalid(): void;
}

type Range<Time> = Readonly<Record<"since" | "until", Time | undefined>>;

/** The allowed values of a duration field, in milliseconds. */
export interface DurationRange {
  readonly min: number;
  readonly max: number;
}

const UNITS = Object.entries({ day: DAY_MS, hour: HOUR_MS, minute: 60_000 });

/** Begins to read a request. */
export function createRequestFields(): RequestFields {
  const violations = createViolationCollector();
  const check: Check = (field, problem) => {
    if (problem !== undefined) violations.add(field, "INVALID_REQUEST", problem);
  };
  const fields: RequestFields = {
    ...violations,
    check,
    duration(field, duration, { min, max }) {
      if (duration === undefined) return undefined;
      const { seconds, nanos } = duration;
      const ms = Number(seconds) * 1_000 + nanos / 1_000_000;
      if (Math.abs(nanos) >= 1e9 || Number(seconds) * nanos < 0)
        check(field, `nanos is ${nanos}. Use 0 to 999999999, and put whole seconds in seconds.`);
      else if (ms < min || ms > max)
        check(field, `Must be from ${inWords(min)} to ${inWords(max)}, but is ${inWords(ms)}.`);
      return Math.ceil(ms);
    },
    time(field, time) {
      const micros = time && toMicros(time);
      if (time !== undefined && micros === undefined)
        check(field, "The time must be in the years 0001 to 9999, with nanos from 0 to 999,999,999.");
      return micros;
    },
    timeRange(range, sinceField = "since", untilField = "until") {
      const [since, until] = [fields.time(sinceField, range.since), fields.time(untilField, range.until)];
      if (since !== undefined && until !== undefined && until <= since)
        check(untilField, `Must be later than ${sinceField}.`);
      return { since, until };
    },
    within: (path) => ({
      check: (field, problem) => check(`${path}.${field}`, problem),
      duration: (field, duration, range) => fields.duration(`${path}.${field}`, duration, range),
    }),
    throwIfInvalid: () => valueOf(violations.result(() => undefined)),
  };
  return fields;
}

/** Not "30d", which the CLI accepts and the API does not. */
function inWords(ms: number): string {
  const [unit, size] = UNITS.find(([, each]) => ms >= each && ms % each === 0) ?? ["second", 1_000];
  return `${ms / size} ${unit}${ms === size ? "" : "s"}`;
}
