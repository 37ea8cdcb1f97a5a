import { formatRate } from "#core/deliveries/trend.ts";
import { DAY_SECONDS, HOUR_SECONDS } from "#core/time-units.ts";
import {
  type Attempt,
  AttemptOutcome,
  type DeliveryGroup,
  type DeliverySelection,
} from "#gen/weir/v1/delivery_pb.ts";
import { type SubscriptionHealth } from "#gen/weir/v1/subscription_pb.ts";

// What the CLI and the console both say about errors, consumers and the movement of a backlog. The texts can have any
// character that a receiver sent.

/** What a partial summary means. */
export const PARTIAL_SUMMARY =
  "This summary is partial: there are too many deliveries, so it counts only the newest. The real numbers can be higher.";

/** What a skipped attempt means. */
export const SKIPPED_ATTEMPT = "Skipped, because the inbox had already handled this event.";

/** The error of a group in a summary by error, in the words of its sample. */
export function errorOfGroup({ sample }: DeliveryGroup): string {
  const attempt = sample?.lastAttempt;
  if (attempt === undefined || attempt.outcome === AttemptOutcome.SUCCEEDED)
    return sample?.failureReason ? `Failed without an attempt, as ${sample.failureReason}` : "Unknown";
  const status = attempt.httpStatus === 0 ? "" : `HTTP ${attempt.httpStatus}`;
  return [status, attempt.error].filter(Boolean).join(": ") || "The client gave no reason.";
}

/** Who made an attempt, as in "billing-1, version 3f2a9c1, as apiKeys/billing". Empty if that is not known. */
export function describeLeaseholder({ consumer, consumerVersion, principal }: Attempt): string {
  const name = consumer || ((consumerVersion || principal) && "a client without a name");
  return [name, consumerVersion && `version ${consumerVersion}`, principal && `as ${principal}`]
    .filter(Boolean)
    .join(", ");
}

/** A selection's conditions, as in "consumer billing-1, version 3f2a9c1". */
export function describeSelection(
  {
    error,
    consumer,
    consumerVersion,
    finishedSince,
    finishedUntil,
  }: Partial<Omit<DeliverySelection, "$typeName">>,
  formatTime: (time: NonNullable<DeliverySelection["finishedSince"]>) => string,
): string {
  return [
    error && `error ${error}`,
    consumer && `consumer ${consumer}`,
    consumerVersion && `version ${consumerVersion}`,
    finishedSince && `finished since ${formatTime(finishedSince)}`,
    finishedUntil && `finished before ${formatTime(finishedUntil)}`,
  ]
    .filter(Boolean)
    .join(", ");
}

/** Which way a backlog moves, as in "shrinking by 12 a second, about 4 min left". Empty if the server does not say. */
export function describeTrend({ backlogTrend, backlogCapped }: SubscriptionHealth): string {
  if (backlogTrend === undefined) return "";
  const { growthPerSecond, finishedPerSecond, timeLeft } = backlogTrend;
  const left =
    timeLeft && `, ${backlogCapped ? "more than" : "about"} ${roughly(Number(timeLeft.seconds))} left`;
  if (growthPerSecond < 0) return `shrinking by ${formatRate(-growthPerSecond)}${left ?? ""}`;
  if (growthPerSecond > 0) return `growing by ${formatRate(growthPerSecond)}`;
  return finishedPerSecond === 0 ? "not moving" : `steady at ${formatRate(finishedPerSecond)}`;
}

function roughly(seconds: number): string {
  const units = [
    [DAY_SECONDS, "d"],
    [HOUR_SECONDS, "h"],
    [60, "min"],
  ] as const;
  const [size, unit] = units.find(([each]) => seconds >= 2 * each) ?? [1, "s"];
  return `${Math.round(seconds / size).toLocaleString("en")} ${unit}`;
}
