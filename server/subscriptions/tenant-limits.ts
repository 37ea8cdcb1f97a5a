import { checkScans, costOf } from "#core/filter/cost.ts";
import { parseStoredFilter } from "#core/filter/parse.ts";
import { conditionsOf, type Filter } from "#core/filter/tree.ts";
import { isExpectation, isPush, type SubscriptionSpec } from "#core/subscriptions/subscription.ts";
import { MAX_TENANT_IN_FLIGHT } from "#core/tenants/limits.ts";
import { type Check } from "#destinations/driver.ts";

// What a tenant chooses costs time and memory in workers that everyone shares, so its limits are lower than the operator's.

/** Filters are evaluated while events are stored. */
const MAX_PAYLOAD_CONDITIONS = 8;
const MAX_SCANS = 3;
const MAX_RETRIES = 20;
const MAX_TIMEOUT_MS = 30_000;

/**
 * Checks the limits of a tenant's subscription, whoever writes it.
 *
 * @param storedFilter the filter before an update, which stays valid.
 */
export function checkTenantLimits(
  { filter, retry, delayMs, expectEveryMs, failureEvents, destination, ...unlimited }: SubscriptionSpec,
  check: Check,
  storedFilter?: string,
): void {
  // A new field fails to compile until it is limited below, or listed here as free for tenants to set.
  unlimited satisfies Record<
    Exclude<keyof typeof unlimited, "description" | "ordered" | "lateAfterMs">,
    never
  >;
  const parsed = parseStoredFilter(filter);
  if (parsed.ok && parsed.value !== undefined)
    check("filter", checkTenantFilter(parsed.value, filter !== storedFilter));
  if (retry.delaysMs.length > MAX_RETRIES)
    check("retry.delays", `At most ${MAX_RETRIES} delays are allowed.`);
  if ((retry.maxAttempts ?? 0) > MAX_RETRIES + 1)
    check("retry.max_attempts", `Must be at most ${MAX_RETRIES + 1}.`);
  const noExpectations = "A tenant's subscription cannot expect events. Remove this setting.";
  if (expectEveryMs) check("expect_every", noExpectations);
  if (destination.kind === "follow-up") check("expect", noExpectations);
  if (isExpectation(destination)) return;
  if (failureEvents)
    check("failure_events", "A tenant's subscription cannot publish failure events. Remove this setting.");
  if (delayMs) check("delay", "A tenant's subscription cannot have a delay. Remove it.");
  if (!isPush(destination)) {
    const problem = "A tenant's pull subscription cannot have limits or groups. Remove this setting.";
    if (destination.maxPerSecond) check("pull.max_per_second", problem);
    if (destination.maxInFlight) check("pull.max_in_flight", problem);
    if (destination.fairBy) check("pull.fair_by", problem);
    if (destination.maxInFlightPerGroup) check("pull.max_in_flight_per_group", problem);
    return;
  }
  if (destination.timeoutMs > MAX_TIMEOUT_MS)
    check(`${destination.kind}.timeout`, `Must be at most ${MAX_TIMEOUT_MS / 1_000} s.`);
  if (destination.maxInFlight > MAX_TENANT_IN_FLIGHT)
    check(`${destination.kind}.max_in_flight`, `Must be at most ${MAX_TENANT_IN_FLIGHT}.`);
}

/** Returns why a filter is too costly for a tenant, or undefined. One that is not new may have any number of scans. */
export function checkTenantFilter(filter: Filter, isNew: boolean): string | undefined {
  if (conditionsOf(filter).filter((condition) => costOf(condition) > 0).length > MAX_PAYLOAD_CONDITIONS)
    return `At most ${MAX_PAYLOAD_CONDITIONS} conditions may test the payload or search for text.`;
  return isNew ? checkScans(conditionsOf(filter), MAX_SCANS) : undefined;
}
