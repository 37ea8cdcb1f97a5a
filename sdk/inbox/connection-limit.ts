import { within } from "../timers.ts";
import type { Driver } from "./driver.ts";
import { FairSemaphore, type Requester } from "./fair-semaphore.ts";

/** The usual default, which is assumed for a pool whose size cannot be read. */
const USUAL_POOL_SIZE = 10;
const CHECK_INTERVAL_MS = 1_000;
const SLOW_HANDLER_MS = 500;
// Together, these waits are shorter than the manual's connection timeout, so that a deadlock clears before it fails the
// handlers' queries.
const SPARE_WAIT_MS = 5_000;
/** A pool that can get an extra connection waits less for a spare one, because it also waits for the extra one. */
const EXTRA = { spareWaitMs: 4_000, replyWaitMs: 3_000 };
/** Measuring a pool takes its free connections for this long, so it happens less often each time that it finds no more. */
const MEASURE = { waitMs: 2_000, minDelayMs: 15_000, maxDelayMs: 900_000 };

/** A transaction of an inbox, as its connection limit sees it. */
export interface Holder extends Requester {
  /** Whether its handler is running. */
  isHandling(): boolean;
  /** Rolls it back, without using an attempt. */
  evict(): void;
}

const limits = new WeakMap<object, ConnectionLimit>();

/** Returns the limit that all inboxes on a driver's pool share. */
export function connectionLimitOf(driver: Driver): ConnectionLimit {
  if (!limits.has(driver.pool)) limits.set(driver.pool, new ConnectionLimit(driver));
  return limits.get(driver.pool)!;
}

/**
 * Leaves one of a pool's connections free, because a handler that also queries the pool would otherwise wait for ever. The pool
 * may be smaller than it seems, so the limit checks for a spare connection while handlers are slow.
 */
export class ConnectionLimit {
  readonly #driver: Driver;
  readonly #permits = new FairSemaphore(() => Math.min(this.#max, this.#lowered));
  /** The permitted transactions that have their connections, with the times at which they got them. */
  readonly #connected = new Map<Holder, number>();
  #max: number;
  /** The limit since the pool was found without a spare connection. */
  #lowered = Infinity;
  #measureAt = 0;
  #measureDelayMs = MEASURE.minDelayMs;
  #timer: ReturnType<typeof setInterval> | undefined;
  #checking: Promise<void> | undefined;

  constructor(driver: Driver) {
    this.#driver = driver;
    this.#max = Math.max(1, (driver.poolSize ?? USUAL_POOL_SIZE) - 1);
  }

  /** Counts a consumer as running, until the returned function is called. */
  join(consumer: object): () => void {
    return this.#permits.join(consumer);
  }

  /** Resolves once the transaction may ask the pool for a connection. It never resolves if `release` comes first. */
  acquire(holder: Holder, concurrency: number): Promise<void> {
    if (this.#driver.poolSize === undefined) this.#max = Math.max(this.#max, concurrency);
    this.#timer ??= setInterval(() => {
      this.#checking ??= this.#check().finally(() => (this.#checking = undefined));
    }, CHECK_INTERVAL_MS);
    return this.#permits.acquire(holder);
  }

  /** Notes that a transaction has its connection, and evicts it if the limit has fallen too far meanwhile. */
  noteConnected(holder: Holder): void {
    if (this.#connected.size >= this.#lowered && !this.#connected.has(holder)) holder.evict();
    else if (this.#permits.isHeldBy(holder)) this.#connected.set(holder, performance.now());
  }

  /** Frees a permit at once. After the last permit, it waits briefly for a running check, so that the pool can be closed. */
  async release(holder: Holder): Promise<void> {
    if (this.#connected.delete(holder)) this.#driver.extraConnection?.close();
    this.#permits.release(holder);
    if (this.#permits.heldCount > 0) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
    if (this.#checking) await within(MEASURE.waitMs, this.#checking);
  }

  async #check(): Promise<void> {
    const now = performance.now();
    if (this.#lowered < this.#max && this.#permits.waitingCount > 0 && now >= this.#measureAt)
      return this.#measure();
    const before = [...this.#connected];
    const isSlow = before.some(([holder, since]) => holder.isHandling() && now - since >= SLOW_HANDLER_MS);
    // A single handler is never evicted, because it could then never finish on a pool of one.
    if (before.length < 2 || !isSlow) return;
    const { extraConnection } = this.#driver;
    if ((await this.#probe(1, extraConnection ? EXTRA.spareWaitMs : SPARE_WAIT_MS)).spare > 0) return;
    this.#lowered = Math.max(1, this.#connected.size - 1);
    this.#measureAt = performance.now() + this.#measureDelayMs;
    // A busy pool cannot be told from a deadlock. An extra connection helps both, and repeats no handler.
    const hasExtra = await extraConnection?.open(EXTRA.replyWaitMs);
    if (this.#connected.size === 0) extraConnection?.close();
    if (!hasExtra && before.every(([holder]) => this.#connected.has(holder)))
      [...this.#connected.keys()].findLast((holder) => holder.isHandling())?.evict();
  }

  /** An outage looks like a small pool. The limit rises only as far as the pool proves, so that a deadlock does not return. */
  async #measure(): Promise<void> {
    const wanted = Math.min(this.#max + 1 - this.#connected.size, USUAL_POOL_SIZE);
    const { total } = await this.#probe(wanted, MEASURE.waitMs);
    this.#measureDelayMs =
      total - 1 > this.#lowered ? MEASURE.minDelayMs : Math.min(2 * this.#measureDelayMs, MEASURE.maxDelayMs);
    this.#measureAt = performance.now() + this.#measureDelayMs;
    this.#lowered = Math.max(this.#lowered, total - 1);
    this.#permits.grant();
  }

  /** Takes up to `wanted` connections at once. It returns how many it got, and the most that were open together with the handlers'. */
  async #probe(wanted: number, waitMs: number): Promise<{ spare: number; total: number }> {
    const counts = { spare: 0, total: 0 };
    let onFull: () => void;
    const enough = within(waitMs, new Promise<void>((resolve) => (onFull = resolve)));
    const hold = (): Promise<void> => {
      counts.total = Math.max(counts.total, ++counts.spare + this.#connected.size);
      if (counts.spare === wanted) onFull();
      return enough;
    };
    const closing = new AbortController();
    const options = { timeoutMs: 2 * waitMs, closing: closing.signal };
    const ended = Promise.allSettled(
      Array.from({ length: wanted }, () => this.#driver.transact(hold, options)),
    );
    await enough;
    const result = { ...counts };
    if (result.spare > 0) await within(waitMs, ended);
    closing.abort();
    return result;
  }
}
