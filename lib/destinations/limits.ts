import { type Duration, durationFromMs } from "@bufbuild/protobuf/wkt";

import { type PushSettings } from "#core/subscriptions/subscription.ts";

import { type FieldChecks } from "./driver.ts";

type Limits = Pick<PushSettings, "timeoutMs" | "maxInFlight" | "maxPerSecond">;

/** The fields that the message of every kind of destination has. */
interface LimitFields {
  readonly timeout?: Duration | undefined;
  readonly maxInFlight: number;
  readonly maxPerSecond: number;
}

const TIMEOUT_RANGE = { min: 100, max: 60_000 };

/** Checks the limits of a message, and fills in the defaults. */
export function readLimits(
  { timeout, maxInFlight, maxPerSecond }: LimitFields,
  { check, duration }: FieldChecks,
): Limits {
  if (maxInFlight < 0 || maxInFlight > 1_000) check("max_in_flight", "Must be from 1 to 1,000, or 0 for 50.");
  if (maxPerSecond < 0 || maxPerSecond > 100_000)
    check("max_per_second", "Must be from 1 to 100,000, or 0 for no limit.");
  return {
    timeoutMs: duration("timeout", timeout, TIMEOUT_RANGE) ?? 15_000,
    maxInFlight: maxInFlight || 50,
    maxPerSecond: maxPerSecond || undefined,
  };
}

/** The reverse of {@link readLimits}. */
export function toLimitFields({
  timeoutMs,
  maxInFlight,
  maxPerSecond = 0,
}: Limits): LimitFields & { readonly timeout: Duration } {
  return { timeout: durationFromMs(timeoutMs), maxInFlight, maxPerSecond };
}
