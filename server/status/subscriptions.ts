import { type ConditionCode, CONDITIONS } from "#core/subscriptions/condition.ts";
import { formatSubscriptionName } from "#core/subscriptions/name.ts";
import { type Database } from "#postgres/db/pool.ts";
import {
  type ConditionRow,
  countSubscriptions,
  listConditions,
  readForStatus,
  type SubscriptionView,
} from "#postgres/subscriptions/read.ts";
import { EVERY_TENANT } from "#postgres/subscriptions/restriction.ts";

import { describeExpectation } from "../expectations/describe.ts";
import { describeCondition } from "../subscriptions/condition.ts";
import { failingSinceOf, lastErrorOf } from "../subscriptions/mappers.ts";
import { type Finding, levelOfCount, type Report, type Summary } from "./finding.ts";

const MAX_LISTED = 50;

/** One outage passes through several conditions, and must remain one finding. */
const REPORTED_AS: Readonly<Partial<Record<ConditionCode, ConditionCode>>> = {
  NOT_PULLED_WITH_FAILURES: "NOT_PULLED",
  CIRCUIT_OPEN: "FAILING",
  THROTTLED: "FAILING",
  HANDLER_FAILING: "FAILING",
  RETRYING: "FAILING",
  RECENT_FAILURES: "FAILING",
  SLOW: "FAILING",
};

/** The conditions of an outage, from the mildest. */
const LEVELS: Readonly<Partial<Record<ConditionCode, number>>> = {
  SLOW: 0,
  RECENT_FAILURES: 1,
  FAILING: 2,
  RETRYING: 2,
  HANDLER_FAILING: 2,
  THROTTLED: 3,
  CIRCUIT_OPEN: 4,
};
/** In a list of 500 subscriptions, counting stops here. A level must not depend on the length of the list. */
const MAX_COUNT_FOR_LEVEL = 100;

/** Reports the most severe conditions of the operator's subscriptions, and counts the rest. A pause alone is not reported. */
export async function checkSubscriptions(
  database: Database,
  signal: AbortSignal,
  maxListed: number = MAX_LISTED,
): Promise<Report> {
  const all = await listConditions(database, signal);
  const reported = ["problem", "warning", "note"].flatMap((severity) =>
    all.filter(({ condition }) => severityOf(condition) === severity),
  );
  const findings = (await readForStatus(database, reported.slice(0, maxListed), signal))
    .flatMap((view) => [...withLateness(view), ...silenceBeside(view)])
    .flatMap(toFinding);
  const severity = severityOf(reported[maxListed]?.condition ?? "HEALTHY");
  if (severity !== undefined) {
    const count = reported.length - maxListed;
    const title = "More subscriptions are not healthy";
    const detail = `Not listed: ${count.toLocaleString("en")}. To see all, run: weir subscriptions list`;
    findings.push({ code: "MORE_SUBSCRIPTIONS", severity, resource: "", title, detail, level: count });
  }
  const isComplete = severity === undefined || severity === "note";
  return { findings, isComplete, summaries: summarize(all, all.length - reported.length) };
}

/** Counts the tenants' subscriptions that need attention. Their owners must fix them, so it is only a warning. */
export async function checkTenants(database: Database, signal: AbortSignal): Promise<Finding[]> {
  const all = { owner: EVERY_TENANT, restriction: { tenant: undefined }, text: "", state: undefined };
  const count = await countSubscriptions(database, { ...all, isFailing: true }, signal);
  if (count === 0) return [];
  const title = "Tenants' endpoints are failing";
  const detail = `Failing endpoints: ${count.toLocaleString("en")}. To see them, run: weir subscriptions list --tenant - --failing`;
  return [
    {
      code: "TENANT_ENDPOINTS_FAILING",
      severity: "warning",
      resource: "",
      title,
      detail,
      level: levelOfCount(count),
    },
  ];
}

function severityOf(condition: ConditionCode): Finding["severity"] | undefined {
  const { severity } = CONDITIONS[condition];
  return severity === "ok" || condition === "PAUSED" ? undefined : severity;
}

function summarize(all: readonly ConditionRow[], unreported: number): Summary[] {
  if (unreported < all.length) {
    const detail = `${unreported.toLocaleString("en")} without problems`;
    return unreported === 0 ? [] : [{ part: "other subscriptions", detail }];
  }
  const byState = Map.groupBy(all, ({ state }) => state.toLowerCase());
  const counts = Array.from(byState, ([state, { length }]) => `${length.toLocaleString("en")} ${state}`);
  return [{ part: "subscriptions", detail: counts.join(", ") || "none" }];
}

/** Whether new deliveries can arrive despite this condition. */
function isWorking(condition: ConditionCode): boolean {
  return ["RECENT_FAILURES", "SLOW", "LATE", "SILENT"].includes(condition);
}

/**
 * Lateness is a second finding beside failures that do not stop everything. Such failures may be a day old, or come and go
 * with the latest attempt, and an alert needs a finding that lasts.
 */
function withLateness(view: SubscriptionView): SubscriptionView[] {
  const { condition, lateness } = view;
  if (lateness === null || REPORTED_AS[condition] !== "FAILING") return [view];
  return isWorking(condition) || lateness.hasRecentSuccess
    ? [
        { ...view, lateness: null },
        { ...view, condition: lateness.code },
      ]
    : [view];
}

/** Silence is about the producer, so no trouble with the receiver may hide it. */
function silenceBeside(view: SubscriptionView): SubscriptionView[] {
  return view.isSilent && view.condition !== "SILENT" ? [{ ...view, condition: "SILENT" }] : [];
}

function toFinding(view: SubscriptionView): Finding | [] {
  const { subscription, condition, backlog, scheduled, failed, countLimit } = view;
  const { title } = CONDITIONS[condition];
  const severity = severityOf(condition);
  // It has changed since it was selected.
  if (severity === undefined) return [];
  const about = {
    code: `SUBSCRIPTION_${REPORTED_AS[condition] ?? condition}`,
    severity,
    resource: formatSubscriptionName(subscription.id),
    title: `Subscription ${subscription.id}: ${title.toLowerCase()}`,
    since: sinceOf(view) ?? undefined,
    isWorking: isWorking(condition),
  };
  const expected = describeExpectation(view);
  if (expected !== undefined) {
    const { detail, advice, missingFilter: filter } = expected;
    const detailWith = (cause: string): string => `${detail} ${cause} ${advice}`;
    return {
      ...about,
      detail: `${detail} ${advice}`,
      ...(filter !== undefined && { missing: { filter, detailWith } }),
      // Once the outage no longer explains the silence, a higher level makes an alert say so.
      level: condition === "SILENT" && view.outage !== null ? -1 : 0,
      ...(condition === "OVERDUE" && {
        level: levelOfCount(Math.min(view.overdue!.count, MAX_COUNT_FOR_LEVEL)),
        newestAt: view.overdue!.newestAt,
      }),
    };
  }
  const format = (count: number): string => `${count.toLocaleString("en")}${count >= countLimit ? "+" : ""}`;
  const hasFailures = severity === "problem" || Boolean(view.lateness?.places.retrying);
  const lastError = hasFailures ? (subscription.disabledReason ?? lastErrorOf(view)) : "";
  return {
    ...about,
    detail: `${describeCondition(view)} Backlog: ${format(backlog)}, failed: ${format(failed)}. ${scheduled > 0 ? "Other deliveries are scheduled. " : ""}${adviceFor(view)}`,
    ...(lastError !== "" && { lastError }),
    level: levelOf(view),
  };
}

function sinceOf(view: SubscriptionView): bigint | null {
  const { subscription, condition, lateness } = view;
  const reported = REPORTED_AS[condition] ?? condition;
  if (reported === "DISABLED") return subscription.disabledAt;
  if (reported === "NO_CONSUMER") return view.vanishedAt;
  if (reported === "SILENT") return view.lastMatchAt ?? view.watchedSince;
  if (reported === "OVERDUE") return BigInt(view.overdue!.since);
  if (reported === "FAILING") return isWorking(condition) ? null : failingSinceOf(view);
  return lateness && (reported === lateness.code || reported === "NOT_PULLED")
    ? BigInt(lateness.since)
    : null;
}

function levelOf({ condition, backlog, failed }: SubscriptionView): number {
  const level = LEVELS[condition] ?? 0;
  // One rejected event and an outage that has not opened the circuit are both FAILING, but only the outage has a backlog.
  const isOutage = level === LEVELS.FAILING && backlog > 0;
  return level + Number(isOutage) + levelOfCount(Math.min(failed, MAX_COUNT_FOR_LEVEL));
}

function adviceFor(view: SubscriptionView): string {
  const {
    subscription: { id },
    condition,
    backlog,
    lateness,
  } = view;
  const { retrying = 0, withConsumer = 0, waiting = 0 } = lateness?.places ?? {};
  const hasRetries = retrying > 0 || (LEVELS[condition] === LEVELS.FAILING && backlog > 0);
  const mayBeNormal =
    severityOf(condition) === "warning" && withConsumer + waiting > 0 && !lateness?.awaitsRecovery;
  const sentences = [
    hasRetries &&
      `Once the cause is fixed, \`weir subscriptions retry-now ${id}\` retries the waiting deliveries immediately.`,
    mayBeNormal &&
      `If long handlers, a periodic job or a limit make this normal, allow more time with \`weir subscriptions update ${id} --late-after DURATION\`.`,
    nextCommandFor(view),
  ];
  return sentences.filter(Boolean).join(" ");
}

function nextCommandFor({
  subscription: { id },
  condition,
  backlog,
  failed,
  lateness,
}: SubscriptionView): string {
  // Without a backlog there is no probe that could close the circuit.
  if (condition === "DISABLED" || (condition === "CIRCUIT_OPEN" && backlog === 0))
    return `Once the endpoint works, run: weir subscriptions resume ${id}`;
  if (condition === "KEY_BLOCKED")
    return `To skip that delivery, use \`weir deliveries cancel\`. To see its event and errors, run: weir deliveries get ${formatSubscriptionName(id)}/deliveries/${lateness!.blockedBy}`;
  if (condition === "CATCHING_UP") return `To see its progress, run: weir subscriptions get ${id}`;
  if (condition === "AWAITING_CANCELLATION" || (condition === "LATE" && lateness!.awaitsRecovery))
    return `To see why, run: weir deliveries recoveries ${id}`;
  if (failed === 0) return `To see its deliveries, run: weir deliveries list ${id}`;
  return `To see what is failing, run \`weir deliveries summary ${id}\`. To retry the last day's failures, run: weir deliveries recover ${id} --failed-since now-1d`;
}
