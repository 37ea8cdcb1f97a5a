import { CircuitState, Lane, type Subscription, SubscriptionState } from "../../sdk/deliveries.ts";
import { type SubscriptionHealth } from "../../sdk/gen/weir/v1/subscription_pb.ts";
import {
  BACKLOG_STAYS,
  cancelUnmatchedCommand,
  mayLeaveUnmatched,
} from "../../lib/frontend/deliveries/backlog.ts";
import { countDroppedByDeletion } from "../../lib/frontend/deliveries/drops.ts";
import { isExpectation } from "../../lib/frontend/deliveries/expectations.ts";
import { describeTrend } from "../../lib/frontend/deliveries/summary.ts";
import { tenantIdIn } from "../../sdk/tenants.ts";
import { formatDuration } from "../command/duration.ts";
import { excerpt, type Field, fields, nameOf, table, time, toText } from "../command/layout.ts";
import { formatCount } from "../output/progress.ts";
import { describeExpectedEvents, lastMatchOf, overdueOf, sentencesOf } from "./expectations.ts";
import { describeDestination, describeRetriedStatuses } from "./options.ts";

/** Formats subscriptions as a table, and those without a destination as another. */
export function describeSubscriptions(subscriptions: readonly Subscription[], showsTenant = false): string {
  const expectations = subscriptions.filter(isExpectation);
  const others = subscriptions.filter((each) => !isExpectation(each));
  if (expectations.length === 0) return tableOfDestinations(others, showsTenant);
  return (
    (others.length === 0 ? "" : `${tableOfDestinations(others, showsTenant)}\n`) +
    tableOfExpectations(expectations)
  );
}

function tableOfExpectations(subscriptions: readonly Subscription[]): string {
  const rows = subscriptions.map((each) => [
    each.name.split("/").at(-1)!,
    stateOf(each) + (each.health?.catchUp ? ` (${catchUpOf(each)})` : ""),
    overdueOf(each),
    lastMatchOf(each),
    sentencesOf(each).join(" "),
  ]);
  return table(["ID ", "STATE ", "OVERDUE", "LAST MATCH ", "EXPECTATION "], rows, "");
}

/** It shows only a webhook's origin, because the rest of a URL often holds a token. */
function tableOfDestinations(subscriptions: readonly Subscription[], showsTenant: boolean): string {
  const showsLate = subscriptions.some(({ health }) => health?.late);
  const showsSchedule = subscriptions.some(({ delay, health }) => delay ?? health?.scheduled);
  const showsConsumers = subscriptions.some(({ destination }) => destination.case === "pull");
  const rows = subscriptions.map((each) => [
    ...(showsTenant ? [tenantIdIn(each.name)!] : []),
    each.name.split("/").at(-1)!,
    stateOf(each) + (each.health?.catchUp ? ` (${catchUpOf(each)})` : ""),
    backlogOf(each),
    ...(showsLate ? [lateOf(each)] : []),
    failedOf(each),
    ...(showsSchedule ? [scheduledOf(each), each.delay ? formatDuration(each.delay) : ""] : []),
    ...(showsConsumers
      ? [each.destination.case === "pull" ? String(each.health?.consumers.length ?? 0) : ""]
      : []),
    addressOf(each),
    excerpt(each.filter) || "(all events)",
  ]);
  const ifEmpty = "No subscriptions. Create one with: weir subscriptions create ID --webhook URL";
  return table(
    [
      ...(showsTenant ? ["TENANT "] : []),
      "ID ",
      "STATE ",
      "BACKLOG",
      ...(showsLate ? ["LATE"] : []),
      "FAILED",
      ...(showsSchedule ? ["SCHEDULED", "DELAY"] : []),
      ...(showsConsumers ? ["CONSUMERS"] : []),
      "DESTINATION ",
      "FILTER ",
    ],
    rows,
    ifEmpty,
  );
}

/** Formats a subscription's settings and health, and a new secret if there is one. */
export function describeSubscription(subscription: Subscription, secret = ""): string {
  // A dry run has no state, and its health only repeats the start time.
  const health = subscription.state ? subscription.health : undefined;
  return fields([
    ["Subscription", subscription.name],
    ["Description", subscription.description],
    ["Filter", !isExpectation(subscription) && (subscription.filter || "(all events)")],
    ...sentencesOf(subscription).map((sentence): Field => ["Expectation", sentence]),
    ...describeDestination(subscription),
    ["Ordered", subscription.ordered && "yes"],
    ["Start time", !health && time(subscription.health?.catchUp?.readTime)],
    ["Delay", subscription.delay && formatDuration(subscription.delay)],
    ["Retry delays", delaysOf(subscription)],
    ["Max attempts", String(subscription.retry?.maxAttempts || "")],
    ["Retry statuses", describeRetriedStatuses(subscription)],
    ["Maximum age", subscription.retry?.maxAge && formatDuration(subscription.retry.maxAge)],
    ["Failure events", subscription.failureEvents && "yes"],
    ["Late after", subscription.lateAfter && formatDuration(subscription.lateAfter)],
    ["State", health && stateOf(subscription)],
    ["Condition", subscription.condition?.detail],
    [
      "Disabled",
      subscription.disableTime && `${time(subscription.disableTime)}: ${subscription.disabledReason}`,
    ],
    ["Catch-up", health?.catchUp && `${catchUpOf(subscription)} (${health.catchUp.recovery})`],
    ...(health ? describeExpectedEvents(subscription) : []),
    ["Awaiting deadline", health && subscription.expect && scheduledOf(subscription)],
    ...(health && !isExpectation(subscription) ? describeDeliveryHealth(subscription, health) : []),
    ["Secret", secret && `${secret}  (save it now: it is not shown again)`],
  ]);
}

function describeDeliveryHealth(subscription: Subscription, health: SubscriptionHealth): Field[] {
  const isPush = subscription.destination.case !== "pull";
  return [
    ...(isPush ? [] : describeConsumers(health.consumers)),
    ["Backlog", backlogOf(subscription)],
    ["Last minute", describeTrend(health)],
    ["Late", Boolean(health.late) && lateOf(subscription)],
    ["Oldest pending", time(health.oldestPendingTime)],
    ["Scheduled", Boolean(health.scheduled) && scheduledOf(subscription)],
    [
      "Failed",
      health.lastFailureTime && `${failedOf(subscription)}, the latest at ${time(health.lastFailureTime)}`,
    ],
    ["Last error", health.lastErrorTime && `${time(health.lastErrorTime)}: ${excerpt(health.lastError)}`],
    ["Last success", time(health.lastSuccessTime)],
    [
      "Failing since",
      !["RECENT_FAILURES", "HEALTHY"].includes(subscription.condition?.code ?? "") &&
        time(health.failingSince),
    ],
    ["Circuit", isPush && nameOf(CircuitState, health.circuit)],
    ["Waiting until", time(health.holdTime)],
    ["Lane", isPush && nameOf(Lane, health.lane)],
    ["Worker", isPush && health.worker],
  ];
}

function describeConsumers(consumers: SubscriptionHealth["consumers"]): [string, string][] {
  if (consumers.length === 0) return [["Consumers", "none"]];
  return consumers.map(({ name, client, lastSeenTime }) => [
    "Consumer",
    `${name || "(no name)"}${client && ` (${client})`}, last seen at ${time(lastSeenTime)}`,
  ]);
}

/** The state, with the server's judgement if that says more. */
function stateOf({ state, condition }: Subscription): string {
  const name = nameOf(SubscriptionState, state);
  const title = condition?.title.toLowerCase() ?? "health unknown";
  return title.startsWith(name) ? title : `${name}, ${title}`;
}

/** How to send the failed deliveries, which resuming leaves alone, or "" if there are none. */
export function describeUnsentFailures(subscription: Subscription): string {
  const { name, health, createTime } = subscription;
  if (!health?.failed) return "";
  return `Resuming does not send failed deliveries, of which it has ${failedOf(subscription)}. To send them, run: weir deliveries recover ${name} --failed-since ${time(createTime)}\n`;
}

/**
 * Says that the backlog stays after a change of the filter, and how to cancel what no longer matches. Returns "" if it all surely does.
 *
 * @param shown what the command has in place of the filter.
 */
export function describeKeptBacklog(
  before: Subscription,
  after: Subscription,
  shown: string = after.filter,
): string {
  return mayLeaveUnmatched({ ...after, filter: before.filter }, after.filter)
    ? `${BACKLOG_STAYS}\n  ${cancelUnmatchedCommand(after.name, shown)}\n`
    : "";
}

/** What to do about credentials that a change of origin erased, or "" if there are none. */
export function describeMissingCredentials(subscription: Subscription): string {
  const missing = missingCredentialsOf(subscription);
  return (
    missing &&
    `Deliveries wait, because the origin changed and credentials do not move with it. With weir subscriptions update, enter these again, or remove those that are optional: ${missing}\n`
  );
}

/** The fields of the destination whose credentials a change of origin erased. */
export function missingCredentialsIn({ destination }: Subscription): readonly string[] {
  return destination.case === "pull" ? [] : (destination.value?.missingCredentials ?? []);
}

function missingCredentialsOf(subscription: Subscription): string {
  return missingCredentialsIn(subscription).join(", ");
}

function catchUpOf({ health }: Subscription): string {
  const { readTime, queued } = health!.catchUp!;
  return readTime ? `read up to ${time(readTime)}` : `${formatCount(Number(queued))} queued`;
}

/** The sentence that counts the deliveries that go with a deleted subscription. */
export function describeDropped(subscription: Subscription, verb: "to drop" | "dropped"): string {
  const { count, isCapped } = countDroppedByDeletion(subscription);
  return `Unfinished or failed deliveries ${verb}: ${formatCount(Number(count))}${isCapped ? "+" : ""}.`;
}

function scheduledOf({ health }: Subscription): string {
  return formatCount(Number(health?.scheduled ?? 0)) + (health?.scheduledCapped ? "+" : "");
}

function backlogOf({ health }: Subscription): string {
  return formatCount(Number(health?.backlog ?? 0)) + (health?.backlogCapped ? "+" : "");
}

function lateOf({ health }: Subscription): string {
  return formatCount(Number(health?.late ?? 0)) + (health?.lateCapped ? "+" : "");
}

/** The number of failed deliveries. */
function failedOf({ health }: Subscription): string {
  return formatCount(Number(health?.failed ?? 0)) + (health?.failedCapped ? "+" : "");
}

function addressOf({ destination: { case: kind, value } }: Subscription): string {
  switch (kind) {
    case undefined:
      return "";
    case "pull":
      return "pull";
    case "webhook":
      return new URL(value.url).origin;
    case "sqs":
      return value.queueUrl;
  }
}

/** Writes a run of equal delays once, as in "5s, 10h × 12". */
function delaysOf({ retry }: Subscription): string {
  const runs: { delay: string; count: number }[] = [];
  for (const delay of (retry?.delays ?? []).map((each) => formatDuration(each))) {
    if (runs.at(-1)?.delay !== delay) runs.push({ delay, count: 0 });
    runs.at(-1)!.count += 1;
  }
  return runs.map(({ delay, count }) => (count > 1 ? `${delay} × ${count}` : delay)).join(", ");
}

/** The server's warnings about the creation or update of a subscription. */
export function describeWarnings(name: string, warnings: readonly string[]): string {
  return toText(warnings.map((warning) => `Warning: ${name}: ${warning}`));
}
