/** With fewer permits, reserving one would halve the speed of a busy consumer, or stop it. */
const MIN_PERMITS_TO_RESERVE = 3;

/** Something that needs a permit. */
export interface Requester {
  /** Identifies the consumer that it works for. */
  readonly consumer: object | undefined;
}

/**
 * Shares permits among consumers. A free permit goes to the waiting consumer that holds the fewest. The last one is
 * reserved for the consumers that hold none, because slow handlers could otherwise keep all permits for minutes.
 */
export class FairSemaphore {
  readonly #limit: () => number;
  readonly #waiting = new Map<Requester, () => void>();
  readonly #holders = new Set<Requester>();
  readonly #running = new Set<object>();

  /** `limit` returns the number of permits. Call `grant` after it has risen. */
  constructor(limit: () => number) {
    this.#limit = limit;
  }

  get heldCount(): number {
    return this.#holders.size;
  }

  get waitingCount(): number {
    return this.#waiting.size;
  }

  isHeldBy(requester: Requester): boolean {
    return this.#holders.has(requester);
  }

  /** Counts a consumer as running, until the returned function is called. */
  join(consumer: object): () => void {
    this.#running.add(consumer);
    return () => {
      this.#running.delete(consumer);
      this.grant();
    };
  }

  /** Resolves once the requester has a permit. It never resolves if `release` comes first. */
  acquire(requester: Requester): Promise<void> {
    return new Promise((resolve) => {
      this.#waiting.set(requester, resolve);
      this.grant();
    });
  }

  /** Frees the requester's permit, or ends its wait. */
  release(requester: Requester): void {
    this.#waiting.delete(requester);
    this.#holders.delete(requester);
    this.grant();
  }

  /** Gives the free permits to those who wait. */
  grant(): void {
    const limit = this.#limit();
    while (this.#waiting.size > 0 && this.#holders.size < limit) {
      const held = new Map<object | undefined, number>();
      for (const { consumer } of this.#holders) held.set(consumer, (held.get(consumer) ?? 0) + 1);
      const heldBy = ({ consumer }: Requester): number => held.get(consumer) ?? 0;
      const next = [...this.#waiting.keys()].reduce((a, b) => (heldBy(b) < heldBy(a) ? b : a));
      const isLast = limit >= MIN_PERMITS_TO_RESERVE && this.#holders.size === limit - 1;
      if (isLast && heldBy(next) > 0 && [...this.#running].some((other) => !held.has(other))) return;
      this.#holders.add(next);
      this.#waiting.get(next)!();
      this.#waiting.delete(next);
    }
  }
}
