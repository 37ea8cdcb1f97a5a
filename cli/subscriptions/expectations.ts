import { durationFromMs } from "@bufbuild/protobuf/wkt";

import { type Subscription } from "../../sdk/deliveries.ts";
import { describeExpectations, type Sentence } from "../../lib/frontend/deliveries/expectations.ts";
import { duration } from "../command/arguments.ts";
import { type Field, time } from "../command/layout.ts";
import { formatCount } from "../output/progress.ts";
import { flag, setting, type Setting, unlessZero } from "./setting.ts";

// The events that a subscription expects: the options that say so, and how it is shown.

export const EXPECTATION_SETTINGS: readonly Setting[] = [
  setting(
    "expect_every",
    flag(
      "--expect-every <duration>",
      "warn if no matching event comes for this long, from 1m to 62d. It needs no destination (0: no warning; see docs/guides/expecting.md)",
      duration,
    ),
    unlessZero,
  ),
  setting(
    "expect.filter",
    flag(
      "--expect <filter>",
      "instead of delivering each event, warn if no event that matches this filter follows it",
    ),
  ),
  setting(
    "expect.within",
    flag("--within <duration>", "how long that follow-up may take, from 1m to 90d", duration),
    durationFromMs,
  ),
  setting(
    "expect.match",
    flag(
      "--match <fields>",
      "how to correlate a follow-up with its event: subject (initially), cause, a field of both events such as data.order, or the event's field and the follow-up's field, such as subject=data.invoice",
    ),
  ),
];

/** What a subscription expects, in sentences. */
export function sentencesOf(subscription: Subscription): string[] {
  const toText = (sentence: Sentence): string =>
    sentence.map((part) => (typeof part === "string" ? part : `\`${part.code}\``)).join("");
  return describeExpectations(subscription).map(toText);
}

/** Whether the expected events have come. It has nothing for a subscription that expects none. */
export function describeExpectedEvents(subscription: Subscription): Field[] {
  return [
    ["Last match", lastMatchOf(subscription)],
    ["Overdue", overdueOf(subscription)],
    ["Oldest overdue", subscription.health?.oldestOverdueDelivery],
  ];
}

/** When the last matching event came, or "" if the subscription does not watch for silence. */
export function lastMatchOf({ expectEvery, health }: Subscription): string {
  if (!expectEvery) return "";
  return (time(health?.lastMatchTime) || "none yet") + (health?.silent ? " (silent)" : "");
}

/** The number of overdue deliveries, or "" if the subscription expects no follow-ups. */
export function overdueOf({ expect, health }: Subscription): string {
  return expect ? formatCount(Number(health?.overdue ?? 0)) + (health?.overdueCapped ? "+" : "") : "";
}
