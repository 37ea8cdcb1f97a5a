import { type DescMethod } from "@bufbuild/protobuf";
import { printFilter } from "#core/filter/print.ts";
import { type TenantLimits } from "#core/tenants/limits.ts";
import { type CallerTenant } from "../auth/auth.ts";
import { type TenantLimiter } from "./limiter.ts";
import { type WorkMeter } from "./work.ts";

/** The limits that apply to the methods which a viewer can call. */
type ViewerLimits = Pick<TenantLimits, "tails" | "searches" | "requestsPerSecond">;

const OF_TOKEN: ViewerLimits = { tails: 4, searches: 1, requestsPerSecond: 10 };
/** A user gets a new token with each page view, but always the same filter. */
const OF_FILTER: ViewerLimits = { tails: 1_000, searches: 1, requestsPerSecond: 200 };
const OF_ALL: ViewerLimits = { tails: 2_500, searches: 3, requestsPerSecond: 500 };

/**
 * Counts a viewer's call against the limits of its token, of its filter, and of all the tenant's viewers. The narrowest comes
 * first, so that a rejected call costs other viewers nothing. The tenant's own limits apply only if they are 0.
 *
 * @throws ConnectError TENANT_LIMIT if the call exceeds one.
 */
export async function chargeViewer(
  limiter: TenantLimiter,
  {
    id,
    limits,
    filter,
    principal,
  }: Pick<CallerTenant, "id" | "limits" | "filter"> & { readonly principal: string },
  method: DescMethod,
  signal: AbortSignal,
): Promise<WorkMeter> {
  const lockedOut = Object.fromEntries(Object.entries(limits).filter(([, limit]) => limit === 0));
  // No tenant's id has a line break.
  const charge = (share: string, own: ViewerLimits): Promise<WorkMeter> =>
    limiter.charge({ id: `${id}\n${share}`, limits: { ...limits, ...own, ...lockedOut } }, method, signal);
  const meters = [
    await charge(`token ${principal}`, OF_TOKEN),
    await charge(`filter ${printFilter(filter)}`, OF_FILTER),
    await charge("viewers", OF_ALL),
  ];
  return {
    charge: (work) => meters.forEach((meter) => meter.charge(work)),
    record: (work) => meters.forEach((meter) => meter.record(work)),
    readWaitMs: () => Math.max(...meters.map((meter) => meter.readWaitMs())),
  };
}
