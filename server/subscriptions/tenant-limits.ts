import { costOf } from "#core/filter/cost.ts";
import { parseStoredFilter } from "#core/filter/parse.ts";
import { type Filter } from "#core/filter/tree.ts";
import { isPush, type SubscriptionSpec } from "#core/subscriptions/subscription.ts";
import { MAX_TENANT_IN_FLIGHT } from "#core/tenants/limits.ts";
import { type Check } from "#destinations/driver.ts";

// What a tenant chooses costs time and memory in workers that everyone shares, so its limits are lower than the operator's.

/** Filters are evaluated while events are stored, and each of these may read a whole payload. */
const MAX_PAYLOAD_CONDITIONS = 8;
const MAX_RETRIES = 20;
const MAX_TIMEOUT_MS = 30_000;

/** Checks the limits of a tenant's subscription, whoever writes it. */
export function checkTenantLimits({ filter, retry, destination }: SubscriptionSpec, check: Check): void {
  const parsed = parseStoredFilter(filter);
  if (parsed.ok && parsed.value !== undefined && payloadConditionsOf(parsed.value) > MAX_PAYLOAD_CONDITIONS)
    check("filter", `At most ${MAX_PAYLOAD_CONDITIONS} conditions may test the payload or search for text.`);
  if (retry.delaysMs.length > MAX_RETRIES)
    check("retry.delays", `At most ${MAX_RETRIES} delays are allowed.`);
  if (!isPush(destination)) return;
  if (destination.timeoutMs > MAX_TIMEOUT_MS)
    check(`${destination.kind}.timeout`, `Must be at most ${MAX_TIMEOUT_MS / 1_000} s.`);
  if (destination.maxInFlight > MAX_TENANT_IN_FLIGHT)
    check(`${destination.kind}.max_in_flight`, `Must be at most ${MAX_TENANT_IN_FLIGHT}.`);
}

function payloadConditionsOf(filter: Filter): number {
  if (filter.kind === "not") return payloadConditionsOf(filter.of);
  if ("of" in filter) return filter.of.reduce((sum, each) => sum + payloadConditionsOf(each), 0);
  return costOf(filter) === 0 ? 0 : 1;
}
