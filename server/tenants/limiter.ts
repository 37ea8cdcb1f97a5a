import { type DescMethod, getOption } from "@bufbuild/protobuf";
import { Code, type ConnectError } from "@connectrpc/connect";
import { BYTES_PER_REQUEST, limitName, type TenantLimit, type TenantLimits } from "#core/tenants/limits.ts";
import { MINUTE_MS } from "#core/time-units.ts";
import { DeliveryService } from "#gen/weir/v1/delivery_pb.ts";
import { scope } from "#gen/weir/v1/options_pb.ts";
import { SearchService } from "#gen/weir/v1/search_pb.ts";
import { SubscriptionService } from "#gen/weir/v1/subscription_pb.ts";
import { TailService } from "#gen/weir/v1/tail_pb.ts";
import { type CallerTenant } from "../auth/auth.ts";
import { onAbort } from "../rpc/call.ts";
import { toConnectError } from "../rpc/errors.ts";
import { countDown, createSemaphore, type Semaphore } from "#runtime/semaphore.ts";
import { AGGREGATION_WAIT_MS } from "../search/aggregate-wait.ts";
import { type WorkMeter } from "./work.ts";

/**
 * Counts a call whose request has arrived as a concurrent one, until `served` is aborted. Returns the meter for its work.
 *
 * @throws ConnectError TENANT_LIMIT if it exceeds a limit.
 */
export type Admit = (served: AbortSignal) => Promise<WorkMeter>;

/** Keeps each tenant within its limits on one server process. */
export interface TenantLimiter {
  /**
   * Counts a call against its tenant's rates, before its request is read. `signal` is aborted when the call ends.
   *
   * @throws ConnectError TENANT_LIMIT if it exceeds one.
   */
  charge(tenant: Pick<CallerTenant, "id" | "limits">, method: DescMethod, signal: AbortSignal): Admit;
  /** How many tenants it remembers. One is forgotten a minute or two after its calls have ended and their work is paid for. */
  readonly size: number;
}

/** These calls use what all tenants and the operator share a few of, so their limits cannot be raised. */
const FIXED_LIMITS = { exports: 1, tests: 4, calls: 4 } as const;

type Limit = TenantLimit | keyof typeof FIXED_LIMITS;

const UNITS: Readonly<Record<Limit, string>> = {
  subscriptions: "subscriptions",
  recoveries: "running recoveries",
  searches: "concurrent searches",
  tails: "open tails",
  pulls: "concurrent pulls",
  testsPerMinute: "tests per minute",
  requestsPerSecond: "requests per second",
  exports: "concurrent exports",
  tests: "concurrent tests",
  calls: "concurrent calls",
};

/** The calls that can last long. No call waits for one of these to end. */
const LONG_CALLS = new Map<DescMethod, Limit>([
  [TailService.method.tailEvents, "tails"],
  [SearchService.method.waitForEvent, "tails"],
  [SearchService.method.exportEvents, "exports"],
  [DeliveryService.method.pullDeliveries, "pulls"],
  [SubscriptionService.method.testSubscription, "tests"],
]);

/** The calls that cause work for deliveries that were already pulled. */
const LEASE_CALLS = new Set<DescMethod>([
  DeliveryService.method.nackDeliveries,
  DeliveryService.method.rejectDeliveries,
  DeliveryService.method.extendLeases,
]);

/** Besides searches, the calls that can keep PostgreSQL reading until a time limit. */
const LONG_READS: ReadonlySet<DescMethod> = new Set([
  DeliveryService.method.listDeliveries,
  DeliveryService.method.summarizeDeliveries,
  DeliveryService.method.retrySelectedDeliveries,
  DeliveryService.method.recoverSelectedDeliveries,
  DeliveryService.method.recoverDeliveries,
  DeliveryService.method.cancelDeliveries,
  SubscriptionService.method.getSubscriptionStats,
]);

/** Enough for a page that asks about each of a tenant's subscriptions at once. */
const QUEUE = 50;
/** A change is written to the audit log, takes locks and may contact an endpoint. */
const CHANGE_COST = 10;
/** Reading events for this long counts as one request. By default, a tenant can keep one connection busy half the time. */
const READ_MS_PER_REQUEST = 10;
/** An export keeps its tenant just beyond the allowance for reading, which must not stop that tenant's searches. */
const MAX_READ_DEBT_MS = 5_000;
const BURST_MS = 10_000;

/** A token bucket, as the time on the monotonic clock at which it is full again. */
interface Bucket {
  fullAt: number;
}

interface Usage {
  readonly requestsPerSecond: Bucket;
  readonly testsPerMinute: Bucket;
  /** Fills at `requests_per_second`, and holds a minute of it, and another for changes and for {@link LEASE_CALLS}. */
  readonly work: Bucket;
  /** Fills at the same rate and holds a minute of it, for the time spent reading. */
  readonly reading: Bucket;
  readonly semaphores: Map<Limit, { readonly concurrency: number; readonly semaphore: Semaphore }>;
  openCalls: number;
}

/** The error for a tenant that has reached a limit. A retry can help only if `retryAfterMs` is given. */
export function tenantLimitReached(limit: Limit, value: number, retryAfterMs?: number): ConnectError {
  const canRetry = retryAfterMs !== undefined && value > 0;
  return toConnectError({
    code: Code.ResourceExhausted,
    reason: "TENANT_LIMIT",
    message:
      value === 0
        ? `No ${UNITS[limit]} are allowed: the limit is 0, so ask for a higher limit.`
        : `Too many ${UNITS[limit]}: the limit is ${value}. ${canRetry ? "Retry later" : "Use fewer, or ask for a higher limit"}.`,
    metadata: { name: limitName(limit), limit: String(value) },
    ...(canRetry && { retryAfterMs }),
  });
}

function concurrencyLimitOf(method: DescMethod): Limit {
  return LONG_CALLS.get(method) ?? (getOption(method, scope) === "events.read" ? "searches" : "calls");
}

/** Throws TENANT_LIMIT if a limit of 0 allows no call of the method at all. */
export function rejectIfLockedOut(limits: TenantLimits, method: DescMethod): void {
  for (const limit of ["requestsPerSecond", concurrencyLimitOf(method)] as const)
    if ({ ...FIXED_LIMITS, ...limits }[limit] === 0) throw tenantLimitReached(limit, 0);
}

function tooMuchWork(limit: number, retryAfterMs: number): ConnectError {
  return toConnectError({
    code: Code.ResourceExhausted,
    reason: "TENANT_LIMIT",
    message: `Recent calls caused more work than the limit of ${limit} requests per second allows. Retry in ${Math.ceil(retryAfterMs / 1_000)} s.`,
    metadata: { name: limitName("requestsPerSecond"), limit: String(limit) },
    retryAfterMs,
  });
}

/**
 * Creates a limiter. Short calls beyond a limit wait for up to `waitMs`. Aggregations wait for up to
 * {@link AGGREGATION_WAIT_MS}, and let searches go first. `now` is the monotonic clock.
 */
export function createTenantLimiter(
  waitMs: number,
  now: () => number = () => performance.now(),
): TenantLimiter {
  const usages = new Map<string, Usage>();
  let sweptAt = now();

  function usageOf(tenant: string): Usage {
    if (now() - sweptAt >= MINUTE_MS) {
      sweptAt = now();
      for (const [id, { openCalls, requestsPerSecond, testsPerMinute, work, reading }] of usages)
        if (
          openCalls === 0 &&
          Math.max(requestsPerSecond.fullAt, testsPerMinute.fullAt, work.fullAt, reading.fullAt) <= sweptAt
        )
          usages.delete(id);
    }
    const usage = usages.get(tenant) ?? {
      requestsPerSecond: { fullAt: 0 },
      testsPerMinute: { fullAt: 0 },
      work: { fullAt: 0 },
      reading: { fullAt: 0 },
      semaphores: new Map(),
      openCalls: 0,
    };
    usages.set(tenant, usage);
    return usage;
  }

  function spend(usage: Usage, limits: TenantLimits, limit: TenantLimit & keyof Usage, cost: number): void {
    const [periodMs, burstMs] = limit === "testsPerMinute" ? [MINUTE_MS, MINUTE_MS] : [1_000, BURST_MS];
    const time = now();
    const debtMs = Math.max(usage[limit].fullAt - time, 0) + (cost * periodMs) / limits[limit];
    // The margin is for rounding: thirds of a second must add up to a second.
    if (debtMs > burstMs + 0.01) throw tenantLimitReached(limit, limits[limit], debtMs - burstMs);
    usage[limit].fullAt = time + debtMs;
  }

  function meterOf(tenant: string, { requestsPerSecond }: TenantLimits, burstMs: number): WorkMeter {
    const take = (bucket: Bucket, requests: number): void => {
      bucket.fullAt = Math.max(bucket.fullAt, now()) + (requests * 1_000) / requestsPerSecond;
    };
    const record: WorkMeter["record"] = ({ bytes = 0, ms = 0, readMs = 0 }) => {
      const { work, reading } = usageOf(tenant);
      take(work, bytes / BYTES_PER_REQUEST + ms);
      take(reading, readMs / READ_MS_PER_REQUEST);
    };
    return {
      record,
      readWaitMs: () => Math.max(0, Math.ceil(usageOf(tenant).reading.fullAt - now() - MINUTE_MS)),
      charge(work = {}) {
        const overdrawnMs = usageOf(tenant).work.fullAt - now() - burstMs;
        if (overdrawnMs > 0) throw tooMuchWork(requestsPerSecond, Math.ceil(overdrawnMs));
        record(work);
      },
    };
  }

  function semaphoreOf({ semaphores }: Usage, limit: Limit, concurrency: number, queue: number): Semaphore {
    // After a limit has changed, the calls that were already open do not count against it.
    if (semaphores.get(limit)?.concurrency !== concurrency)
      semaphores.set(limit, { concurrency, semaphore: createSemaphore({ concurrency, queue, waitMs }) });
    return semaphores.get(limit)!.semaphore;
  }

  return {
    charge({ id, limits }, method, signal) {
      rejectIfLockedOut(limits, method);
      const usage = usageOf(id);
      const needed = getOption(method, scope);
      const limit = concurrencyLimitOf(method);
      spend(usage, limits, "requestsPerSecond", needed === "subscriptions.write" ? CHANGE_COST : 1);
      if (limit === "tests") spend(usage, limits, "testsPerMinute", 1);
      // Pulls are rejected first. So a consumer can finish what it holds, and its owner can pause the subscription.
      const isPreferred = needed === "subscriptions.write" || LEASE_CALLS.has(method);
      const meter = meterOf(id, limits, isPreferred ? 2 * MINUTE_MS : MINUTE_MS);
      const isRead = limit === "searches" || LONG_READS.has(method);
      usage.openCalls += 1;
      onAbort(signal, () => (usage.openCalls -= 1));
      const concurrency = { ...FIXED_LIMITS, ...limits }[limit];
      const semaphore = semaphoreOf(usage, limit, concurrency, LONG_CALLS.has(method) ? 0 : QUEUE);
      const isAggregation = method === SearchService.method.aggregateEvents;
      // It starts here, so that the three limits of a viewer share one wait.
      const waitLeftMs = countDown(AGGREGATION_WAIT_MS);
      return async (served) => {
        // Tails and exports are slowed down instead, but a tail may begin with a search.
        const waitMs = isRead || method === TailService.method.tailEvents ? meter.readWaitMs() : 0;
        if (waitMs > MAX_READ_DEBT_MS) throw tooMuchWork(limits.requestsPerSecond, waitMs);
        const permit = await (isAggregation
          ? semaphore.acquire(served, "later", waitLeftMs())
          : semaphore.acquire(served));
        if (permit === undefined) throw tenantLimitReached(limit, concurrency, 1_000);
        onAbort(served, () => permit[Symbol.dispose]());
        // An aggregation pays for each of its steps, as an export does.
        if (isRead && !isAggregation) {
          const startedAt = now();
          onAbort(served, () => meter.record({ readMs: now() - startedAt }));
        }
        return meter;
      };
    },
    get size() {
      return usages.size;
    },
  };
}
