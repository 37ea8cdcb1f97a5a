import { type Timestamp } from "@bufbuild/protobuf/wkt";
import { allowedFieldsOf } from "#core/filter/field.ts";
import { isOldSpellingOf } from "#core/filter/text.ts";
import { conditionsOf, type Filter } from "#core/filter/tree.ts";
import { checkSigningSecret } from "#core/subscriptions/signing-secret.ts";
import { isPush, MAX_DELAY_MS, type SubscriptionSpec } from "#core/subscriptions/subscription.ts";
import { isFifoQueue } from "#core/subscriptions/urls.ts";
import { DAY_MS } from "#core/time-units.ts";
import { type Outbound, type Plain } from "#destinations/driver.ts";
import { driverOf } from "#destinations/index.ts";
import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { EXPECT_EVERY_RANGE, hasExpect, readExpectation } from "../expectations/message.ts";
import { listChoices } from "../rpc/choices.ts";
import { type DurationRange, type RequestFields } from "../rpc/fields/fields.ts";
import { readFilterToSave } from "../rpc/fields/filter.ts";
import { readPull } from "./pull-destination.ts";
import { readRetry } from "./retry-policy.ts";
import { checkTenantLimits } from "./tenant-limits.ts";

const LATE_AFTER_RANGE: DurationRange = { min: 60_000, max: 30 * DAY_MS };
/** How far a client's clock may be ahead of the server's. */
export const MAX_SKEW_MS = 300_000;
const MAX_NOTE_BYTES = 1_024;

/** A checked subscription. */
export interface ReadSubscription {
  readonly spec: SubscriptionSpec;
  /** Its destination with the secrets, if Weir sends to it. */
  readonly plain?: Plain;
}

/**
 * Checks a subscription message and fills in the defaults. The result is meaningful only if no violation was added.
 *
 * @param before the subscription before an update. Its filters stay valid, even if they would be rejected as new ones.
 */
export function readSubscription(
  given: Subscription,
  outbound: Outbound,
  fields: RequestFields,
  before?: { readonly stored: Subscription; readonly plain: Plain | undefined },
): ReadSubscription {
  const message = before === undefined ? given : withStoredSpellings(given, before.stored);
  const checks = fields.within("subscription");
  const { check, duration } = checks;
  const { description, failureEvents, destination } = message;
  const ordered = message.ordered || (before === undefined && isFifoQueue(destination));
  if (!ordered && isFifoQueue(destination) && !isFifoQueue(before!.stored.destination))
    check(
      "sqs.queue_url",
      "This subscription is not ordered, so a FIFO queue would get events out of order. Create a new subscription for that queue.",
    );
  check("description", checkNote(description));
  const filter =
    message.filter === before?.stored.filter
      ? message.filter
      : readNewFilter(message.filter, "filter", outbound.tenant, fields);
  const expectEveryMs = duration("expect_every", message.expectEvery, EXPECT_EVERY_RANGE) ?? null;
  const expect =
    hasExpect(message) && message.expect!.filter !== before?.stored.expect?.filter
      ? {
          ...message.expect!,
          filter: readNewFilter(message.expect!.filter, "expect.filter", undefined, fields),
        }
      : message.expect;
  if (destination.case === undefined && !hasExpect(message) && expectEveryMs === null)
    check(
      "destination",
      `A destination is required, unless the subscription only expects events. Give it ${listChoices("destination")}.`,
    );
  if (destination.case !== undefined && hasExpect(message))
    check(
      "expect",
      "A subscription that expects follow-ups has no destination. Create a second subscription for that.",
    );
  const retry = readRetry(message.retry, fields.within("subscription.retry"));
  const delayMs = Math.ceil(duration("delay", message.delay, { min: 0, max: MAX_DELAY_MS }) ?? 0);
  const lateAfterMs = duration("late_after", message.lateAfter, LATE_AFTER_RANGE) ?? null;
  const ofDestination = fields.within(`subscription.${destination.case}`);
  const checked = (
    chosen: Pick<SubscriptionSpec, "destination"> & { delayMs?: number },
  ): Required<SubscriptionSpec> => {
    const spec = {
      description,
      filter,
      ordered,
      retry,
      delayMs,
      lateAfterMs,
      expectEveryMs,
      failureEvents,
      ...chosen,
    };
    if (outbound.tenant !== undefined) checkTenantLimits(spec, check, before?.stored.filter);
    return spec;
  };
  if (destination.case === undefined && (hasExpect(message) || expectEveryMs !== null))
    return { spec: checked(readExpectation({ ...message, expect }, checks)) };
  if (destination.case === undefined || destination.case === "pull") {
    const pull = readPull(destination.value, ofDestination);
    if (pull.coalesce && delayMs > 0)
      check(
        "delay",
        "A delay cannot be combined with coalescing. To debounce, let the handler postpone: see docs/guides/delivering-later.md#debouncing.",
      );
    return { spec: checked({ destination: pull }) };
  }
  const plain = driverOf(destination.case).read(destination.value, ofDestination, outbound, before?.plain);
  return { spec: checked({ destination: plain.destination }), plain };
}

/**
 * After one replica of a service has added parentheses to a saved filter, another may still declare it without them. That is no
 * change, so the saved text stays.
 */
function withStoredSpellings(message: Subscription, stored: Subscription): Subscription {
  const spelling = (saved: string, text: string): string => (isOldSpellingOf(saved, text) ? saved : text);
  const filter = spelling(stored.filter, message.filter);
  if (message.expect === undefined || stored.expect === undefined) return { ...message, filter };
  const expect = { ...message.expect, filter: spelling(stored.expect.filter, message.expect.filter) };
  return { ...message, filter, expect };
}

/** The texts of a subscription's filter and, if it expects follow-ups, of theirs. */
export function filtersOf({
  filter,
  destination,
}: Pick<SubscriptionSpec, "filter" | "destination">): string[] {
  return destination.kind === "follow-up" ? [filter, destination.filter] : [filter];
}

/** Returns what is wrong with the `secret` field of a request, which may be empty. */
export function checkSecret(secret: string, { destination }: SubscriptionSpec): string | undefined {
  if (secret === "") return undefined;
  const takesSecret = isPush(destination) && driverOf(destination.kind).signing?.takesSecret(destination);
  return takesSecret ? checkSigningSecret(secret) : "Only a webhook that is signed with HMAC has a secret.";
}

/** Returns what is wrong with the `extra_secret` field of a request, which may be empty. */
export function checkExtraSecret(secret: string, { destination }: SubscriptionSpec): string | undefined {
  if (secret === "") return undefined;
  const signing = isPush(destination) && driverOf(destination.kind).signing;
  return signing ? signing.checkExtraSecret(destination, secret) : "Only a webhook has an extra signature.";
}

/** Checks the `start_time` field of a request, and returns it in microseconds since 1970. */
export function readStartTime(
  time: Timestamp | undefined,
  { destination }: Pick<SubscriptionSpec, "destination">,
  fields: RequestFields,
): bigint | undefined {
  if (time !== undefined && destination.kind === "none")
    fields.check("start_time", "Silence is watched only from now on. Remove the start time.");
  const since = fields.time("start_time", time);
  if (since !== undefined && since / 1_000n > Date.now() + MAX_SKEW_MS)
    fields.check(
      "start_time",
      "Must not be in the future. To leave out the events before a time, put it in the filter.",
    );
  return since;
}

/** Returns what is wrong with a description or a similar free text, if anything is. */
export function checkNote(text: string): string | undefined {
  const isValid = Buffer.byteLength(text) <= MAX_NOTE_BYTES && !text.includes("\0") && text.isWellFormed();
  return isValid ? undefined : `Must be text of at most ${MAX_NOTE_BYTES} bytes.`;
}

/** Checks a filter that the subscription does not have yet, and returns the text to save. */
function readNewFilter(
  text: string,
  path: string,
  tenant: string | undefined,
  fields: RequestFields,
): string {
  const field = `subscription.${path}`;
  const read = fields.take(readFilterToSave(text, allowedFieldsOf(tenant)), field);
  if (read?.filter !== undefined && hasRelativeTime(read.filter))
    fields.add(
      field,
      "INVALID_FILTER",
      'A subscription cannot use a relative time such as "now-1h". Remove it, or give a date.',
    );
  return read?.saved ?? text;
}

function hasRelativeTime(filter: Filter): boolean {
  return conditionsOf(filter).some((each) => each.kind === "compare" && each.value.kind === "now");
}
