import { createSemaphore, type Permits, type Semaphore, type SemaphoreOptions } from "#runtime/semaphore.ts";

/** A semaphore whose permits can only be taken in someone's name. */
export interface SharedSemaphore extends Pick<Semaphore, "waiting"> {
  /** The permits that a tenant may take, or without one, the operator. */
  shareOf(tenant: string | undefined): Permits;
}

/**
 * Creates a semaphore for calls of both the operator and tenants. One tenant holds at most half of the permits. All
 * tenants together leave a quarter to the operator, unless there is only one permit or the server is `tenantsOnly`. A
 * tenant's call waits for its share in queues of its own, for up to `waitMs` in each.
 */
export function createSharedSemaphore(options: SemaphoreOptions, tenantsOnly: boolean): SharedSemaphore {
  const withPermits = (concurrency: number) => createSemaphore({ ...options, concurrency });
  const all = createSemaphore(options);
  const shared = tenantsOnly
    ? [all]
    : [withPermits(Math.max(1, Math.floor(options.concurrency * 0.75))), all];
  /** Only the tenants that hold or await a permit. */
  const shares = new Map<string, { readonly semaphore: Semaphore; calls: number }>();

  const ofTenant = (tenant: string): Permits => ({
    async acquire(signal, priority) {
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
  });

  return {
    shareOf: (tenant) => (tenant === undefined ? all : ofTenant(tenant)),
    get waiting() {
      const own = Array.from(shares.values(), ({ semaphore }) => semaphore);
      return [...own, ...shared].reduce((sum, { waiting }) => sum + waiting, 0);
    },
  };
}
