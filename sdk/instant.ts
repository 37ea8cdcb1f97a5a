import { create } from "@bufbuild/protobuf";
import { type Timestamp, timestampFromMs, TimestampSchema } from "@bufbuild/protobuf/wkt";

/**
 * A `Temporal.Instant` or a `Temporal.ZonedDateTime`, also from a polyfill. The SDK reads only this property, so neither
 * your runtime nor your type settings need to have Temporal.
 */
export interface TemporalTime {
  readonly epochNanoseconds: bigint;
}

const SECOND_NS = 1_000_000_000n;

/** Whether a value is a Date, which may be invalid, or a {@link TemporalTime}. Unlike `instanceof`, it works under Jest. */
export function isInstant(value: unknown): value is Date | TemporalTime {
  const given = value as Partial<Date & TemporalTime> | null | undefined;
  return typeof given?.getTime === "function" || typeof given?.epochNanoseconds === "bigint";
}

/** Converts a Date or a {@link TemporalTime} with all its digits. Undefined for an invalid Date, and for any other value. */
export function toTimestamp(value: unknown): Timestamp | undefined {
  if (!isInstant(value)) return undefined;
  if ("getTime" in value) {
    const milliseconds = value.getTime();
    return Number.isNaN(milliseconds) ? undefined : timestampFromMs(milliseconds);
  }
  const { epochNanoseconds } = value;
  // A Timestamp's nanos count forwards, also before 1970.
  const nanos = ((epochNanoseconds % SECOND_NS) + SECOND_NS) % SECOND_NS;
  return create(TimestampSchema, { seconds: (epochNanoseconds - nanos) / SECOND_NS, nanos: Number(nanos) });
}
