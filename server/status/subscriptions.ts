import { type ConditionCode, CONDITIONS } from "#core/subscriptions/condition.ts";
import { formatChildName, formatSubscriptionName } from "#core/subscriptions/name.ts";
import { type Database } from "#postgres/db/pool.ts";
import {
  type ConditionRow,
  countSubscriptions,
  listConditions,
  readForStatus,
  type SubscriptionView,
} from "#postgres/subscriptions/read.ts";
import { EVERY_TENANT } from "#postgres/subscriptions/restriction.ts";
import { type Action } from "#runtime/finding.ts";

import { describeExpectation } from "../expectations/describe.ts";
import { describeCondition } from "../subscriptions/condition.ts";
import { failingSinceOf, lastErrorOf } from "../subscriptions/mappers.ts";
import { type StatusFinding, levelOfCount, type Report, type Summary } from "./finding.ts";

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
  const reported = ["problem", "warning", "note"].flatMap((status) =>
    all.filter(({ condition }) => severityOf(condition) === status),
  );
  const findings = (await readForStatus(database, reported.slice(0, maxListed), signal))
    .flatMap((view) => [...withLateness(view), ...silenceBeside(view)])
    .flatMap(toFinding);
  const status = severityOf(reported[maxListed]?.condition ?? "HEALTHY");
  if (status !== undefined) {
    const count = reported.length - maxListed;
    const title = "More subscriptions are not healthy";
    const message = `Not listed: ${count.toLocaleString("en")}.`;
    const actions = [
      { purpose: "To see all", command: "weir subscriptions list", kind: "VIEW", resource: "subscriptions" },
    ] as const;
    findings.push({
      code: "MORE_SUBSCRIPTIONS",
      status,
      resource: "",
      title,
      message,
      actions,
      level: count,
    });
  }
  const isComplete = status === undefined || status === "note";
  return { findings, isComplete, summaries: summarize(all, all.length - reported.length) };
}

/** Counts the tenants' subscriptions that need attention. Their owners must fix them, so it is only a warning. */
export async function checkTenants(database: Database, signal: AbortSignal): Promise<StatusFinding[]> {
  const all = { owner: EVERY_TENANT, restriction: { tenant: undefined }, text: "", state: undefined };
  const count = await countSubscriptions(database, { ...all, isFailing: true }, signal);
  if (count === 0) return [];
  const title = "Tenants' endpoints are failing";
  const message = `Failing endpoints: ${count.toLocaleString("en")}.`;
  const command = "weir subscriptions list --tenant - --failing";
  return [
    {
      code: "TENANT_ENDPOINTS_FAILING",
      status: "warning",
      resource: "",
      title,
      message,
      actions: [{ purpose: "To see them", command, kind: "VIEW", resource: "tenants/-/subscriptions" }],
      level: levelOfCount(count),
    },
  ];
}

function severityOf(condition: ConditionCode): StatusFinding["status"] | undefined {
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

function toFinding(view: SubscriptionView): StatusFinding | [] {
  const { subscription, condition, backlog, scheduled, failed, countLimit } = view;
  const { title } = CONDITIONS[condition];
  const status = severityOf(condition);
  // It has changed since it was selected.
  if (status === undefined) return [];
  const about = {
    code: `SUBSCRIPTION_${REPORTED_AS[condition] ?? condition}`,
    status,
    resource: formatSubscriptionName(subscription.id),
    title: `Subscription ${subscription.id}: ${title.toLowerCase()}`,
    since: sinceOf(view) ?? undefined,
    isWorking: isWorking(condition),
  };
  const expected = describeExpectation(view);
  if (expected !== undefined) {
    return {
      ...about,
      ...expected,
      // Once the outage no longer explains the silence, a higher level makes an alert say so.
      level: condition === "SILENT" && view.outage !== null ? -1 : 0,
      ...(condition === "OVERDUE" && {
        level: levelOfCount(Math.min(view.overdue!.count, MAX_COUNT_FOR_LEVEL)),
        newestAt: view.overdue!.newestAt,
      }),
    };
  }
  const format = (count: number): string => `${count.toLocaleString("en")}${count >= countLimit ? "+" : ""}`;
  const hasFailures = status === "problem" || Boolean(view.lateness?.places.retrying);
  const lastError = hasFailures ? (subscription.disabledReason ?? lastErrorOf(view)) : "";
  return {
    ...about,
    message: `${describeCondition(view)} Backlog: ${format(backlog)}, failed: ${format(failed)}.${scheduled > 0 ? " Other deliveries are scheduled." : ""}`,
    actions: actionsFor(view),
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

function actionsFor(view: SubscriptionView): Action[] {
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
  const retry: Action = {
    purpose: "To retry the waiting deliveries immediately once the cause is fixed",
    command: `weir subscriptions retry-now ${id}`,
    kind: "RETRY_NOW",
  };
  const allow: Action = {
    purpose: "To allow more time, if long handlers, a periodic job or a limit make this normal",
    command: `weir subscriptions update ${id} --late-after DURATION`,
    kind: "EDIT",
  };
  return [...(hasRetries ? [retry] : []), ...(mayBeNormal ? [allow] : []), ...nextStepsFor(view)];
}

function nextStepsFor({
  subscription: { id },
  condition,
  backlog,
  failed,
  lateness,
}: SubscriptionView): Action[] {
  // Without a backlog there is no probe that could close the circuit.
  if (condition === "DISABLED" || (condition === "CIRCUIT_OPEN" && backlog === 0))
    return [
      { purpose: "Once the endpoint works", command: `weir subscriptions resume ${id}`, kind: "RESUME" },
    ];
  if (condition === "KEY_BLOCKED") {
    const resource = formatChildName("deliveries", id, BigInt(lateness!.blockedBy!));
    return [
      {
        purpose: "To skip that delivery",
        command: `weir deliveries cancel ${resource}`,
        kind: "CANCEL",
        resource,
      },
      {
        purpose: "To see its event and errors",
        command: `weir deliveries get ${resource}`,
        kind: "VIEW",
        resource,
      },
    ];
  }
  if (condition === "CATCHING_UP")
    return [{ purpose: "To see its progress", command: `weir subscriptions get ${id}`, kind: "VIEW" }];
  if (condition === "AWAITING_CANCELLATION" || (condition === "LATE" && lateness!.awaitsRecovery))
    return [{ purpose: "To see why", command: `weir deliveries recoveries ${id}`, kind: "VIEW_RECOVERIES" }];
  if (failed === 0)
    return [{ purpose: "To see its deliveries", command: `weir deliveries list ${id}`, kind: "VIEW" }];
  const recover = `weir deliveries recover ${id} --failed-since now-1d`;
  return [
    { purpose: "To see what is failing", command: `weir deliveries summary ${id}`, kind: "VIEW" },
    { purpose: "To retry the last day's failures", command: recover, kind: "RECOVER" },
  ];
}
