import { create } from "@bufbuild/protobuf";

import { DEFAULT_RETRY_DELAYS_MS, type RetryPolicy } from "#core/subscriptions/subscription.ts";
import { DAY_MS } from "#core/time-units.ts";
import { type FieldChecks } from "#destinations/driver.ts";
import { type RetryPolicy as RetryMessage, RetryPolicySchema } from "#gen/weir/v1/subscription_pb.ts";

import { type DurationRange } from "../rpc/fields/fields.ts";
import { toDuration } from "../rpc/mappers.ts";

export const RETRY_DELAY_RANGE: DurationRange = { min: 0, max: DAY_MS };
const MAX_AGE_RANGE: DurationRange = { min: 1_000, max: 30 * DAY_MS };
const MAX_RETRIES = 100;

/** Checks a retry policy and fills in the defaults. */
export function readRetry(message: RetryMessage | undefined, { check, duration }: FieldChecks): RetryPolicy {
  const { delays, retryStatuses, retryAllStatuses, maxAge, maxAttempts } =
    message ?? create(RetryPolicySchema);
  if (delays.length > MAX_RETRIES) check("delays", `At most ${MAX_RETRIES} delays are allowed.`);
  if (maxAttempts < 0 || maxAttempts > MAX_RETRIES + 1)
    check("max_attempts", `Must be from 1 to ${MAX_RETRIES + 1}, or 0 for one retry after each delay.`);
  const delaysMs = delays.map((delay, index) => duration(`delays[${index}]`, delay, RETRY_DELAY_RANGE)!);
  for (const [index, status] of retryStatuses.entries()) {
    if (status < 400 || status > 499 || status === 410)
      check(
        `retry_statuses[${index}]`,
        "Must be a 4xx status other than 410. 3xx and 5xx are always retried.",
      );
  }
  return {
    delaysMs: delays.length > 0 ? delaysMs : DEFAULT_RETRY_DELAYS_MS,
    maxAttempts: maxAttempts || undefined,
    statuses: [...new Set(retryStatuses)],
    allStatuses: retryAllStatuses,
    maxAgeMs: duration("max_age", maxAge, MAX_AGE_RANGE),
  };
}

export function toRetryMessage({
  delaysMs,
  maxAttempts = 0,
  statuses,
  allStatuses = false,
  maxAgeMs,
}: RetryPolicy): RetryMessage {
  return create(RetryPolicySchema, {
    delays: delaysMs.map(toDuration),
    maxAttempts,
    retryStatuses: [...statuses],
    retryAllStatuses: allStatuses,
    maxAge: maxAgeMs === undefined ? undefined : toDuration(maxAgeMs),
  });
}
