/** What a tenant may use, unless the settings or the tenant's own limits say otherwise. tenant.proto describes each. */
export const DEFAULT_TENANT_LIMITS = {
  subscriptions: 20,
  recoveries: 2,
  searches: 3,
  tails: 10,
  pulls: 20,
  testsPerMinute: 30,
  requestsPerSecond: 50,
} as const;

/** One of a tenant's limits. */
export type TenantLimit = keyof typeof DEFAULT_TENANT_LIMITS;

/** A value for every limit. */
export type TenantLimits = Readonly<Record<TenantLimit, number>>;

/** Every limit. */
export const TENANT_LIMITS = Object.keys(DEFAULT_TENANT_LIMITS) as readonly TenantLimit[];

/** The highest value of any limit. */
export const MAX_TENANT_LIMIT = 10_000;

/** How the API and the settings spell a limit, such as `tests_per_minute`. */
export function limitName(limit: string): string {
  return limit.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}

/** The most requests in flight to one endpoint of a tenant, and to all of them together in one lane of a worker. */
export const MAX_TENANT_IN_FLIGHT = 100;

/** For each of its `requests_per_second`, a tenant's calls may write this much in a second. So may its recoveries and retries. */
export const BYTES_PER_REQUEST = 512;
