import { formatMillis } from "#core/duration.ts";
import { formatChildName } from "#core/subscriptions/name.ts";
import { type FollowUpDestination, isExpectation } from "#core/subscriptions/subscription.ts";
import { type SubscriptionView } from "#postgres/subscriptions/read.ts";

import { type StatusFinding } from "../status/finding.ts";
import { formatTime } from "../status/problem.ts";

/** A condition in sentences. They are published in alerts, so they quote nothing from an event. */
export type Description = Pick<StatusFinding, "message" | "remedy" | "actions" | "missingFilter">;

/** Describes a condition that is about expected events. Returns undefined for any other. */
export function describeExpectation(view: SubscriptionView): Description | undefined {
  const { subscription, condition, lateness } = view;
  const { id } = subscription;
  if (condition === "SILENT") return describeSilence(view);
  if (condition === "OVERDUE") return describeOverdue(view);
  if (!isExpectation(subscription.destination)) return undefined;
  if (condition === "CATCHING_UP")
    return {
      message: "The events from its start time on are being checked.",
      actions: [{ purpose: "To see its progress", command: `weir subscriptions get ${id}`, kind: "VIEW" }],
    };
  if (condition !== "LATE" || lateness === null) return undefined;
  return {
    message: `Weir has not yet looked for the follow-ups of ${countEvents(lateness)}, although the deadline has long passed.`,
    remedy:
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
  const command = `weir subscriptions update ${subscription.id} --expect-every DURATION`;
  return {
    message: `An event is expected every ${formatMillis(subscription.expectEveryMs!)}, but ${last}.${cause}`,
    ...(period
      ? {
          remedy:
            "Resend any event that could not be published during the outage. The next event clears this warning.",
        }
      : {
          remedy: "Check its producer.",
          actions: [{ purpose: "To allow more time, if such a gap is normal", command, kind: "EDIT" }],
        }),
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
    message: sentences.filter(Boolean).join(" ").replace(/^at/, "At"),
    remedy: "A follow-up that comes late still counts.",
    actions: [
      {
        purpose: `To dismiss ${count === 1 ? "it" : "the oldest"}`,
        command: `weir deliveries cancel ${name}`,
        kind: "CANCEL",
        resource: name,
      },
      {
        purpose: "To list the overdue deliveries",
        command: `weir deliveries list ${id} --overdue`,
        kind: "VIEW",
      },
    ],
    missingFilter: (destination as FollowUpDestination).filter,
  };
}

function countEvents({ count, isCapped }: { readonly count: number; readonly isCapped: boolean }): string {
  return `${isCapped ? "at least " : ""}${count.toLocaleString("en")} ${count === 1 ? "event" : "events"}`;
}
