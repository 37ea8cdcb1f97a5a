import { formatMillis } from "#core/duration.ts";
import { formatChildName } from "#core/subscriptions/name.ts";
import { type FollowUpDestination, isExpectation } from "#core/subscriptions/subscription.ts";
import { type SubscriptionView } from "#postgres/subscriptions/read.ts";

import { formatTime } from "../status/problem.ts";

/** A condition in sentences. They are published in alerts, so they quote nothing from an event. */
export interface Description {
  readonly detail: string;
  /** What to do, with the commands. */
  readonly advice: string;
  /** If events are missing, their filter. */
  readonly missingFilter?: string;
}

/** Describes a condition that is about expected events. Returns undefined for any other. */
export function describeExpectation(view: SubscriptionView): Description | undefined {
  const { subscription, condition, lateness } = view;
  const { id } = subscription;
  if (condition === "SILENT") return describeSilence(view);
  if (condition === "OVERDUE") return describeOverdue(view);
  if (!isExpectation(subscription.destination)) return undefined;
  if (condition === "CATCHING_UP")
    return {
      detail: "The events from its start time on are being checked.",
      advice: `To see its progress, run: weir subscriptions get ${id}`,
    };
  if (condition !== "LATE" || lateness === null) return undefined;
  return {
    detail: `Weir has not yet looked for the follow-ups of ${countEvents(lateness)}, although the deadline has long passed.`,
    advice:
      "Weir looks for follow-ups once the persist worker has caught up. If there is no consumer lag, read the log of a worker with the deliver role.",
  };
}

function describeSilence({ subscription, lastMatchAt, watchedSince, outage }: SubscriptionView): Description {
  const last =
    lastMatchAt === null
      ? `none has come since Weir began to watch at ${formatTime(watchedSince!)}`
      : `the last event came at ${formatTime(lastMatchAt)}`;
  const period = outage?.map((time) => formatTime(BigInt(time))).join(" to ");
  const cause = period ? ` The likely cause is that Weir itself was unavailable from about ${period}.` : "";
  return {
    detail: `An event is expected every ${formatMillis(subscription.expectEveryMs!)}, but ${last}.${cause}`,
    advice: period
      ? "Resend any event that could not be published during the outage. The next event clears this warning."
      : `Check its producer. If such a gap is normal, allow more time with: weir subscriptions update ${subscription.id} --expect-every DURATION`,
    missingFilter: subscription.filter,
  };
}

function describeOverdue({ subscription: { id, destination }, overdue }: SubscriptionView): Description {
  const { count, withoutValue, oldest, since } = overdue!;
  const name = formatChildName("deliveries", id, BigInt(oldest));
  const sentences = [
    `${countEvents(overdue!)} ${count === 1 ? "has" : "have"} no follow-up.`,
    `${count === 1 ? "Its delivery" : "The oldest"} is ${name}, whose deadline was ${formatTime(BigInt(since))}.`,
    withoutValue > 0 &&
      `The field to match is missing in ${countEvents({ count: withoutValue, isCapped: false })}.`,
  ];
  return {
    detail: sentences.filter(Boolean).join(" ").replace(/^at/, "At"),
    advice: `A follow-up that comes late still counts. To dismiss an overdue delivery, use \`weir deliveries cancel DELIVERY\`. To list the overdue deliveries, run: weir deliveries list ${id} --overdue`,
    missingFilter: (destination as FollowUpDestination).filter,
  };
}

function countEvents({ count, isCapped }: { readonly count: number; readonly isCapped: boolean }): string {
  return `${isCapped ? "at least " : ""}${count.toLocaleString("en")} ${count === 1 ? "event" : "events"}`;
}
