import { hasLimits } from "#core/deliveries/pull-limits.ts";
import { formatRate } from "#core/deliveries/trend.ts";
import { formatMillis } from "#core/duration.ts";
import { CONDITIONS } from "#core/subscriptions/condition.ts";
import { describeLimits, type Sharing, sharingOf } from "#core/subscriptions/sharing.ts";
import { DEFAULT_LATE_AFTER_MS } from "#core/subscriptions/subscription.ts";
import { type Lateness, type LatePlace } from "#postgres/subscriptions/lateness.ts";
import { type SubscriptionView } from "#postgres/subscriptions/read.ts";

import { describeExpectation } from "../expectations/describe.ts";
import { formatTime } from "../status/problem.ts";

const PLACES: Readonly<Record<LatePlace, string>> = {
  retrying: "retrying",
  withConsumer: "with a consumer",
  givenBack: "given back by a consumer",
  behindKey: "behind another with the same key",
  waiting: "waiting",
};

/** A rate limit sets the pace if the measured rate is at least this share of it. */
const NEAR_LIMIT = 0.8;

/** What a subscription's condition means, and which of its deliveries are late. Tenants read it too. */
export function describeCondition(view: SubscriptionView): string {
  const expected = describeExpectation(view);
  if (expected !== undefined) return expected.message;
  const { subscription, condition, lateness, vanishedAt, finishedPerSecond } = view;
  const settings = sharingOf(subscription.destination);
  const { maxPerSecond = 0, ...withoutRate } = settings;
  // A rate limit that is far from the measured rate is not to blame, even if it holds a delivery back at this moment.
  const isBelowRate = Boolean(finishedPerSecond) && finishedPerSecond! < NEAR_LIMIT * maxPerSecond;
  const sharing: Sharing = isBelowRate ? withoutRate : settings;
  const isBehind = condition === "FALLING_BEHIND";
  // With a limit, the receiver may well be fast enough.
  const mayWaitForLimit = isBehind && hasLimits(sharing);
  const mayHang = isBehind
    ? lateness!.hasHangingHandler
    : condition === "LATE" && lateness!.places.withConsumer > 0;
  const sentences = [
    !mayWaitForLimit && CONDITIONS[condition].detail,
    condition === "NO_CONSUMER" && `The consumer was last seen at ${formatTime(vanishedAt!)}.`,
    lateness && describeLateness(lateness, subscription.lateAfterMs ?? DEFAULT_LATE_AFTER_MS),
    isBehind &&
      Boolean(finishedPerSecond) &&
      `In the last minute, deliveries finished at ${formatRate(finishedPerSecond!)}${isBelowRate ? `, which is below the limit of ${maxPerSecond}` : ""}.`,
    (isBehind || condition === "LATE") && adviseOnLimits(sharing, lateness!),
    isBehind &&
      sharing.fairBy !== undefined &&
      `Fair queuing groups the deliveries by ${sharing.fairBy}, so a large fairness group can be late while the others are on time.`,
    // A lease does not show whether its handler has begun, so only the reader can tell these two apart.
    mayHang &&
      "If its consumer waits that long for a batch to fill, nothing is stuck: make the subscription count as late only after the batch's maximum wait. " +
        "Otherwise look for a handler that hangs, and restart its consumer.",
    Boolean(lateness?.places.givenBack) &&
      "A consumer pulls deliveries that it cannot begin, as when its database is down or an earlier call hangs. Its log says why.",
    lateness?.blockedBy && `Delivery ${lateness.blockedBy} holds up the later deliveries with its key.`,
    lateness?.awaitsRecovery &&
      "A cancellation, undo or catch-up is still running, and can hold deliveries back.",
  ];
  return sentences.filter(Boolean).join(" ");
}

function adviseOnLimits(sharing: Sharing, { code, reachedLimit, isUngrouped }: Lateness): string {
  if (reachedLimit !== null && sharing[reachedLimit] !== undefined) {
    const remedy =
      reachedLimit === "maxPerSecond"
        ? "Raise the limit if you can."
        : "Raise the limit, or make the handler faster.";
    const cause =
      reachedLimit === "maxInFlightPerGroup" && isUngrouped
        ? `They count as one fairness group, because their events lack ${sharing.fairBy} or they were queued before that field was chosen. Check the field's spelling.`
        : undefined;
    return `Deliveries wait for the limit of ${describeLimits(sharing, [reachedLimit])}, so more consumers would not help. ${cause ?? remedy}`;
  }
  // A limit that sets the pace is not reached at every moment, so this cannot rule one out.
  const limits = describeLimits(sharing);
  return code === "FALLING_BEHIND" && limits !== ""
    ? `The subscription is limited to ${limits}. If the consumers have capacity to spare, raise the limit. Otherwise the consumers do not keep up.`
    : "";
}

function describeLateness({ count, isCapped, places, since }: Lateness, lateAfterMs: number): string {
  const howMany = `${isCapped ? "At least " : ""}${count.toLocaleString("en")} ${count === 1 ? "delivery is" : "deliveries are"}`;
  const where = Object.entries(places)
    .filter(([, there]) => there > 0)
    .map(([place, there]) => `${there.toLocaleString("en")} ${PLACES[place as LatePlace]}`);
  return (
    `${howMany} still unfinished after ${formatMillis(lateAfterMs)}: ${where.join(", ")}. ` +
    `${count === 1 ? "It" : "The oldest"} has been late since ${formatTime(BigInt(since))}.`
  );
}
