import { type Sweep } from "#postgres/deliveries/push/leases.ts";

/**
 * Decides which webhooks this worker sends. The live workers divide them by key. The webhook of a worker that lacks its
 * secret key goes to one that has it, if there is one.
 */
export interface Assignment {
  /** False for every key before the first sweep. */
  isOwn(key: number): boolean;
  /** @param isLeased whether this worker holds the lease of a webhook. */
  update(sweep: Pick<Sweep, "workers" | "due">, isLeased: (key: number) => boolean): void;
  /** Leaves alone a webhook that this worker could not sign, for a minute or until it has a later revision. */
  setAside(key: number, revision: number, problem: string): void;
  /** Why each of those could not be signed. */
  readonly problems: readonly string[];
}

const RETRY_MS = 60_000;

export function createAssignment(workerId: string): Assignment {
  let workers: readonly string[] = [];
  /** The webhooks that another worker than the usual one sends. */
  const moved = new Map<number, string>();
  const aside = new Map<number, { revision: number; problem: string; until: number }>();

  const usualOwner = (key: number): string | undefined => workers[key % workers.length];

  return {
    isOwn: (key) => !aside.has(key) && (moved.get(key) ?? usualOwner(key)) === workerId,
    update(sweep, isLeased) {
      workers = [...new Set([workerId, ...sweep.workers])].toSorted();
      for (const [key, { until }] of aside) if (until <= performance.now()) aside.delete(key);
      // A moved webhook stays with this worker while it has the lease, even if nothing is due. Giving it up
      // would lose the state of its rate limit, which is only in memory.
      for (const key of moved.keys()) if (!isLeased(key)) moved.delete(key);
      for (const { key, revision, lackingKey } of sweep.due) {
        if (revision > (aside.get(key)?.revision ?? Infinity)) aside.delete(key);
        const able = lackingKey.includes(usualOwner(key)!)
          ? workers.filter((worker) => !lackingKey.includes(worker))
          : [];
        if (able.length === 0) moved.delete(key);
        else moved.set(key, able[key % able.length]!);
      }
    },
    setAside: (key, revision, problem) =>
      void aside.set(key, { revision, problem, until: performance.now() + RETRY_MS }),
    get problems() {
      return Array.from(aside.values(), ({ problem }) => problem);
    },
  };
}
