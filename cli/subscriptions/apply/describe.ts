import { isDeepStrictEqual } from "node:util";

import { describeExpired } from "../../../lib/frontend/deliveries/drops.ts";
import { type Subscription, SubscriptionState } from "../../../sdk/deliveries.ts";
import { excerpt, nameOf, toText } from "../../command/layout.ts";
import { formatTimestamp } from "../../command/time.ts";
import { plural } from "../../output/progress.ts";
import { describeDropped } from "../format.ts";
import { type Change } from "./change.ts";
import {
  hasToken,
  includesPath,
  type Path,
  type Setting,
  settingsOf,
  standInFor,
  withValues,
} from "./fields.ts";
import { type Plan, type Spared } from "./plan.ts";

/** A plan for people. It has no secret and no hidden value. */
export function describePlan({ changes, others, spared, uncompared }: Plan): string {
  const nothing = uncompared.length === 0 ? "Nothing to change." : "No difference in what could be compared.";
  return toText([
    ...changes.flatMap(describeChange),
    ...(changes.length === 0 ? [nothing] : []),
    ...spared.map(describeSpared),
    ...(others > 0
      ? [`Keeping ${plural(others, "other subscription")}. --prune deletes what is not listed.`]
      : []),
  ]);
}

/** The line of a plan for a subscription that pruning leaves. */
export function describeSpared({ name, reason }: Spared): string {
  return `Keeping ${name}, ${reason}. To delete it, use weir subscriptions delete.`;
}

/** Returns a subscription from Weir without the values that must not be printed. */
export function concealed(subscription: Subscription, hidden: readonly Path[] = []): Subscription {
  const settings = [...settingsOf(subscription).values()].filter((each) => isHidden(each, hidden));
  return withValues(
    subscription,
    settings.map((each) => [each.path, standInFor(each)]),
  );
}

function describeChange(change: Change): string[] {
  const { name } = change;
  if (change.action === "delete") return [`Delete ${name}. ${describeDropped(change.before, "to drop")}`];
  const { hidden = [], unavailable = [], startTime } = change.wanted;
  const before = change.action === "update" ? change.before : undefined;
  const [was, is] = [before && settingsOf(before), settingsOf(change.after)];
  const line = (sign: string, key: string, setting: Setting | undefined): string[] =>
    setting === undefined ? [] : [`  ${excerpt(`${sign} ${key}: ${describeValue(setting, hidden)}`)}`];
  const lines = [...new Set([...is.keys(), ...(was?.keys() ?? [])])].flatMap((key) => {
    const [old, now] = [was?.get(key), is.get(key)];
    if (!isDeepStrictEqual(old?.value, now?.value)) return [...line("-", key, old), ...line("+", key, now)];
    return now!.isSecret && !includesPath(unavailable, now!.path) ? [`  ~ ${key}: (secret, sent again)`] : [];
  });
  if (before === undefined)
    return [
      `Create ${name}`,
      ...lines,
      ...(startTime ? [`  + start_time: "${formatTimestamp(startTime)}"`] : []),
    ];
  const isActive = before.state === SubscriptionState.ACTIVE;
  return [
    `Change ${name}${isActive ? "" : `, which stays ${nameOf(SubscriptionState, before.state)}`}`,
    ...lines,
    ...(change.action === "update" && change.expired.count > 0
      ? [`  ${describeExpired(change.expired)}`]
      : []),
  ];
}

function describeValue(setting: Setting, hidden: readonly Path[]): string {
  if (setting.isSecret) return `${standInFor(setting)} (secret)`.trim();
  return isHidden(setting, hidden)
    ? `${standInFor(setting)} (not shown)`.trim()
    : JSON.stringify(setting.value);
}

function isHidden(setting: Setting, hidden: readonly Path[]): boolean {
  return !setting.isSecret && (includesPath(hidden, setting.path) || hasToken(setting));
}
