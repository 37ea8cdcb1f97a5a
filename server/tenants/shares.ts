import {
  countDown,
  createSemaphore,
  type Permits,
  type Semaphore,
  type SemaphoreOptions,
} from "#runtime/semaphore.ts";

/** In whose name a call uses something that the server has a limited amount of. It grants no access. */
export type Share = "operator" | TenantShare;

/** The share of a tenant, or with `filter`, the part of it that the viewers with that filter have. */
export interface TenantShare {
  readonly tenant: string;
  /** The filter's canonical text. A user gets a new token with each page view, but always the same filter. */
  readonly filter?: string;
}

/** Names a server's limit in an error, for a caller who may have reached only its share of it. */
export function describeLimit(total: number, share: Share): string {
  return share === "operator"
    ? String(total)
    : `${total} for the whole server, of which this token can use only a share`;
}

/** The name of a group of callers, and the most that they can hold together. */
type Limit = readonly [group: string, most: number];

const EVERYONE = "everyone";

/**
 * The rule of sharing, as the limits that apply to a caller, narrowest first. A filter gets half of its tenant's share, and a
 * tenant half of the total. All tenants together leave a quarter to the operator, unless the server is `tenantsOnly`.
 * Of 8, that makes 2, 4 and 6. No limit is below 1.
 */
function limitsOf(share: Share, total: number, tenantsOnly: boolean): readonly Limit[] {
  const limits: Limit[] = [];
  if (share !== "operator") {
    const { tenant, filter } = share;
    const half = Math.ceil(total / 2);
    // No tenant's id has a line break.
    if (filter !== undefined) limits.push([`filter ${tenant}\n${filter}`, Math.max(1, Math.floor(half / 2))]);
    limits.push([`tenant ${tenant}`, half]);
    if (!tenantsOnly) limits.push(["tenants", Math.max(1, Math.floor(total * 0.75))]);
  }
  limits.push([EVERYONE, total]);
  return limits;
}

/** Counts something that nobody waits for, such as open streams. */
export interface SharedCounter {
  /** Returns false, and counts nothing, if the share has no room for the amount. A negative amount gives room back. */
  add(share: Share, amount: number): boolean;
  readonly used: number;
}

/** Creates a counter that shares `total` by the rule of {@link limitsOf}. */
export function createSharedCounter(total: number, tenantsOnly: boolean): SharedCounter {
  const used = new Map<string, number>();
  const usedBy = (group: string): number => used.get(group) ?? 0;
  return {
    add(share, amount) {
      const limits = limitsOf(share, total, tenantsOnly);
      if (limits.some(([group, most]) => usedBy(group) + amount > most)) return false;
      for (const [group] of limits) {
        const sum = usedBy(group) + amount;
        if (sum === 0) used.delete(group);
        else used.set(group, sum);
      }
      return true;
    },
    get used() {
      return usedBy(EVERYONE);
    },
  };
}

/** A semaphore whose permits can only be taken in someone's name. */
export interface SharedSemaphore extends Pick<Semaphore, "waiting"> {
  permitsOf(share: Share): Permits;
}

/**
 * Creates a semaphore that shares its permits by the rule of {@link limitsOf}. Each limit has a queue of its own, in which
 * a call waits for up to `waitMs`. So a caller that exceeds its share fills nobody else's queue. A caller's own `waitMs`
 * is for all the queues together.
 */
export function createSharedSemaphore(options: SemaphoreOptions, tenantsOnly: boolean): SharedSemaphore {
  /** Only the groups that hold or await a permit. */
  const groups = new Map<string, { readonly semaphore: Semaphore; calls: number }>();
  return {
    permitsOf: (share) => ({
      async acquire(signal, priority, waitMs) {
        const waitLeftMs = waitMs === undefined ? undefined : countDown(waitMs);
        using permits = new DisposableStack();
        for (const [name, concurrency] of limitsOf(share, options.concurrency, tenantsOnly)) {
          const group = groups.get(name) ?? {
            semaphore: createSemaphore({ ...options, concurrency }),
            calls: 0,
          };
          groups.set(name, group);
          group.calls += 1;
          permits.defer(() => {
            group.calls -= 1;
            if (group.calls === 0) groups.delete(name);
          });
          const permit = await group.semaphore.acquire(signal, priority, waitLeftMs?.());
          if (permits.use(permit) === undefined) return undefined;
        }
        return permits.move();
      },
    }),
    get waiting() {
      return [...groups.values()].reduce((sum, { semaphore }) => sum + semaphore.waiting, 0);
    },
  };
}
