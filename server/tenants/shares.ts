import { createSemaphore, type Semaphore, type SemaphoreOptions } from "../semaphore.ts";

/** The signal stands for its call wherever a permit is taken, so no handler can forget to say whose call it is. */
const tenantsBySignal = new WeakMap<AbortSignal, string>();

/** Counts the permits that are acquired with this signal against a tenant's share. */
export function chargeToTenant(signal: AbortSignal, tenant: string): void {
  tenantsBySignal.set(signal, tenant);
}

/**
 * Creates a semaphore for calls of both the operator and tenants. One tenant holds at most half of the permits. All
 * tenants together leave a quarter to the operator, unless there is only one permit or the server is `tenantsOnly`. A
 * tenant's call waits for its share in queues of its own, for up to `waitMs` in each.
 */
export function createSharedSemaphore(options: SemaphoreOptions, tenantsOnly: boolean): Semaphore {
  const withPermits = (concurrency: number) => createSemaphore({ ...options, concurrency });
  const all = createSemaphore(options);
  const shared = tenantsOnly
    ? [all]
    : [withPermits(Math.max(1, Math.floor(options.concurrency * 0.75))), all];
  /** Only the tenants that hold or await a permit. */
  const shares = new Map<string, { readonly semaphore: Semaphore; calls: number }>();

  return {
    async acquire(signal, priority) {
      const tenant = tenantsBySignal.get(signal);
      if (tenant === undefined) return all.acquire(signal, priority);
      const share = shares.get(tenant) ?? {
        semaphore: withPermits(Math.ceil(options.concurrency / 2)),
        calls: 0,
      };
      shares.set(tenant, share);
      share.calls += 1;
      using permits = new DisposableStack();
      permits.defer(() => {
        share.calls -= 1;
        if (share.calls === 0) shares.delete(tenant);
      });
      for (const semaphore of [share.semaphore, ...shared])
        if (permits.use(await semaphore.acquire(signal, priority)) === undefined) return undefined;
      return permits.move();
    },
    get waiting() {
      const own = Array.from(shares.values(), ({ semaphore }) => semaphore);
      return [...own, ...shared].reduce((sum, { waiting }) => sum + waiting, 0);
    },
  };
}
