import { create, equals, type MessageInitShape } from "@bufbuild/protobuf";

import { DEFAULT_MATCH, parseMatch } from "#core/expectations/match.ts";
import {
  type FollowUpDestination,
  MAX_DELAY_MS,
  type NoDestination,
  type SubscriptionSpec,
} from "#core/subscriptions/subscription.ts";
import { DAY_MS } from "#core/time-units.ts";
import { type FieldChecks } from "#destinations/driver.ts";
import {
  ExpectationSchema,
  RetryPolicySchema,
  type Subscription,
  type SubscriptionSchema,
} from "#gen/weir/v1/subscription_pb.ts";

import { type DurationRange } from "../rpc/fields/fields.ts";
import { toDuration } from "../rpc/mappers.ts";

/** The upper limit allows for a monthly event that comes on a different day each month. */
export const EXPECT_EVERY_RANGE: DurationRange = { min: 60_000, max: 62 * DAY_MS };
const WITHIN_RANGE: DurationRange = { min: 60_000, max: MAX_DELAY_MS };
const MAX_MATCH_LENGTH = 1_024;

/** Whether a subscription has an `expect` that says anything. An update mask can leave an empty one behind. */
export function hasExpect({ expect }: Subscription): boolean {
  return expect !== undefined && !equals(ExpectationSchema, expect, create(ExpectationSchema));
}

/** Checks a subscription that expects events and has no destination, apart from its filters. */
export function readExpectation(
  message: Subscription,
  { check, duration }: FieldChecks,
): { readonly destination: FollowUpDestination | NoDestination; readonly delayMs: number } {
  const { ordered, retry, delay, lateAfter, failureEvents, expect } = message;
  const hasRetry = retry !== undefined && !equals(RetryPolicySchema, retry, create(RetryPolicySchema));
  const settings = { ordered, retry: hasRetry, delay, late_after: lateAfter, failure_events: failureEvents };
  for (const [field, value] of Object.entries(settings))
    if (value) check(field, "This applies only to a subscription with a destination. Remove it.");
  if (expect === undefined || !hasExpect(message)) return { destination: { kind: "none" }, delayMs: 0 };

  const { filter, within } = expect;
  if (filter.trim() === "")
    check("expect.filter", 'Say which events count as a follow-up, such as type = "invoice.paid".');
  if (within === undefined)
    check("expect.within", "Say how long the follow-up may take, from 1 minute to 90 days.");
  const match = expect.match || DEFAULT_MATCH;
  const isText = match.length <= MAX_MATCH_LENGTH && !match.includes("\0") && match.isWellFormed();
  const parsed = isText ? parseMatch(match) : `Must be text of at most ${MAX_MATCH_LENGTH} characters.`;
  if (typeof parsed === "string") check("expect.match", parsed);
  return {
    destination: { kind: "follow-up", filter, match },
    delayMs: duration("expect.within", within, WITHIN_RANGE) ?? 0,
  };
}

/** The fields of a subscription's message that say what it expects. */
export function toExpectationFields({
  destination,
  delayMs = 0,
  expectEveryMs,
}: SubscriptionSpec): Pick<MessageInitShape<typeof SubscriptionSchema>, "expect" | "expectEvery"> {
  return {
    ...(expectEveryMs && { expectEvery: toDuration(expectEveryMs) }),
    ...(destination.kind === "follow-up" && {
      expect: create(ExpectationSchema, {
        filter: destination.filter,
        within: toDuration(delayMs),
        match: destination.match,
      }),
    }),
  };
}
