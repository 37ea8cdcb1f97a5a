import { formatMillis } from "#core/duration.ts";
import { CONDITIONS } from "#core/subscriptions/condition.ts";
import { DEFAULT_LATE_AFTER_MS } from "#core/subscriptions/subscription.ts";
import { type Lateness, type LatePlace } from "#postgres/subscriptions/lateness.ts";
import { type SubscriptionView } from "#postgres/subscriptions/read.ts";

import { formatTime } from "../status/problem.ts";

const PLACES: Readonly<Record<LatePlace, string>> = {
  retrying: "retrying",
  withConsumer: "with a consumer",
  behindKey: "behind another with the same key",
  waiting: "waiting",
};

/** What a subscription's condition means, and which of its deliveries are late. Tenants read it too. */
export function describeCondition({
  subscription,
  condition,
  lateness,
  vanishedAt,
}: SubscriptionView): string {
  const sentences = [
    CONDITIONS[condition].detail,
    condition === "NO_CONSUMER" && `The consumer was last seen at ${formatTime(vanishedAt!)}.`,
    lateness && describeLateness(lateness, subscription.lateAfterMs ?? DEFAULT_LATE_AFTER_MS),
    condition === "LATE" &&
      lateness!.places.withConsumer > 0 &&
      "Look for a handler that hangs, and restart its consumer.",
    lateness?.blockedBy && `Delivery ${lateness.blockedBy} holds up the later ones with its key.`,
    lateness?.awaitsRecovery &&
      "A cancellation, undo or catch-up is still running, and can hold deliveries back.",
  ];
  return sentences.filter(Boolean).join(" ");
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
