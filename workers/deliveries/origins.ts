import { type ConnectionSignal } from "#destinations/connection-tracker.ts";

import { type SlotOwner } from "./slots.ts";

// How the limit of an origin changes. It rises only while subscriptions are waiting for a permit, and timeouts leave it alone.
//
// - A quick answer on a new connection adds one, so the limit doubles with each round of answers. On reused connections, or
//   once the limit has been halved, a whole round adds one.
// - An answer is slow if it comes over a quarter of the way from the server's fastest answer to the timeout, and very slow
//   after half of it: after 6 s and 9 s, if those are 3 s and 15 s. A round of slow answers adds one, up to 100, and each very
//   slow answer takes one away, down to 100. After either, the next 20 quick answers count as if on reused connections.
// - An answer adds nothing while an earlier request on a new connection has none ("queueing"), because the server may be too
//   busy to accept connections.
// - If the server drops new connections ("dropping"), the limit is halved, though not below six, and then stays for a second.
// - While the server has answered none of its requests for 2 s, six more may start every 100 ms.
// - With no permit in use, and no answer for 5 s, the limit starts at six again.

/**
 * Limits a worker's requests to each origin, so that a backlog of many subscriptions cannot overwhelm the server that they
 * share. The limit starts low, and rises as the server answers. See docs/internals/decisions/webhook-scheduling.md.
 */
export interface OriginLimiter {
  /** @param onPermit is called when a permit that it had to wait for is granted. */
  clientOf(origin: string, owner: SlotOwner, onPermit: () => void): OriginClient;
}

/** One subscription's access to an origin. It has at most one unused permit, which counts as a request in flight. */
export interface OriginClient {
  /** Whether it has a permit, or gets one now. If not, it waits for one, in order of arrival. */
  acquire(): boolean;
  /** Returns its unused permit, or stops waiting. */
  cancel(): void;
  /** Uses the permit for a request. Call the result when that ends, with the server's answer if there was one. */
  start(): (answer: Answer | undefined) => void;
  /** How many subscriptions are waiting for the origin. */
  readonly waiting: number;
}

/** What an answer shows about its server's load. */
export interface Answer {
  readonly connection: ConnectionSignal | undefined;
  readonly durationMs: number;
  readonly timeoutMs: number;
}

interface Waiter {
  readonly owner: SlotOwner;
  grant(): void;
}

interface OriginLimit {
  readonly waiters: Set<Waiter>;
  acquire(waiter: Waiter): boolean;
  start(owner: SlotOwner): (answer: Answer | undefined) => void;
  release(owner: SlotOwner): void;
}

/** As many as a browser opens, and as fit in the smallest common listen queue. */
const INITIAL_LIMIT = 6;
/**
 * An answer is slow after this share of the way to the timeout. The limit, and with it the delay, can double before answers
 * show the load. A quarter then becomes a half, which is still well short of the timeout.
 */
const SLOW = 1 / 4;
const VERY_SLOW = 1 / 2;
/** Slow answers raise the limit up to this, and very slow ones lower it no further: a slow server may still have room. */
const SLOW_SERVER_LIMIT = 100;
/**
 * After a slow answer, this many quick ones raise the limit only slowly. A saturated server still answers many requests
 * quickly, so those do not prove that it has room.
 */
const RISES_PER_SLOW_ANSWER = 20;
const MAX_REDUCED_RISES = 200;
/** A connection that a full listen queue has dropped is tried again after this long. */
const RECONNECT_MS = 1_000;
const SILENCE_MS = 2 * RECONNECT_MS;
const CHECK_INTERVAL_MS = 100;
/** An unused origin's limit is forgotten after this long, because its idle connections have closed by then. */
const FORGET_AFTER_MS = 5_000;

export function createOriginLimiter(): OriginLimiter {
  const limits = new Map<string, OriginLimit>();

  function limitOf(origin: string): OriginLimit {
    return limits.getOrInsertComputed(origin, () => createOriginLimit(() => limits.delete(origin)));
  }

  return {
    clientOf(origin, owner, onPermit) {
      let hasPermit = false;
      const waiter: Waiter = {
        owner,
        grant() {
          hasPermit = true;
          onPermit();
        },
      };
      return {
        acquire: () => (hasPermit ||= limitOf(origin).acquire(waiter)),
        cancel() {
          if (!hasPermit) return void limits.get(origin)?.waiters.delete(waiter);
          hasPermit = false;
          limitOf(origin).release(owner);
        },
        start() {
          hasPermit = false;
          return limitOf(origin).start(owner);
        },
        get waiting() {
          return limits.get(origin)?.waiters.size ?? 0;
        },
      };
    },
  };
}

function createOriginLimit(forget: () => void): OriginLimit {
  const waiters = new Set<Waiter>();
  const usedBy = new Map<SlotOwner, number>();
  let [used, limit] = [0, INITIAL_LIMIT];
  /** How many of the `used` permits are requests. The others wait for their deliveries to be read from the database. */
  let sending = 0;
  let silentSince = performance.now();
  let halvedAt: number | undefined;
  let fastestMs = Infinity;
  let reducedRises = 0;
  let isGranting = false;
  /** The timer of `check`. It starts when a subscription first has to wait, since the limit cannot rise before that. */
  let checks: NodeJS.Timeout | undefined;

  // While at most five owners use an origin, only their own settings limit them. And for an owner without a permit, each
  // other owner counts as one request, so that one with many slow requests keeps nobody out.
  const isExempt = (owner: SlotOwner): boolean =>
    usedBy.size + 1 <= (usedBy.has(owner) ? INITIAL_LIMIT : limit);
  const hasRoom = (): boolean => used + 1 <= limit;

  function count(owner: SlotOwner, change: 1 | -1): void {
    used += change;
    const ofOwner = (usedBy.get(owner) ?? 0) + change;
    if (ofOwner > 0) usedBy.set(owner, ofOwner);
    else usedBy.delete(owner);
  }

  function grant(): void {
    // A waiter that has nothing to send returns its permit at once, and thousands of those must not nest.
    if (isGranting) return;
    isGranting = true;
    for (const waiter of waiters) {
      if (!hasRoom() && !isExempt(waiter.owner)) break;
      waiters.delete(waiter);
      count(waiter.owner, 1);
      waiter.grant();
    }
    isGranting = false;
  }

  function adjust({ connection, durationMs, timeoutMs }: Answer): void {
    const now = performance.now();
    silentSince = now;
    fastestMs = Math.min(fastestMs, durationMs);
    // After a halving, the limit stays for RECONNECT_MS, because it takes that long to see whether connections are still
    // dropped. A quick server answers hundreds of rounds meanwhile, which would add more than the next halving takes away.
    if (halvedAt !== undefined && now < halvedAt + RECONNECT_MS) return;
    // The time that even the fastest answer took is not due to load.
    const delay = (durationMs - fastestMs) / Math.max(1, timeoutMs - fastestMs);
    if (connection === "dropping") [limit, halvedAt] = [Math.max(INITIAL_LIMIT, limit / 2), now];
    else if (waiters.size === 0) return;
    else if (delay > SLOW) onSlowAnswer(connection, delay);
    else if (connection !== "queueing") onQuickAnswer(connection);
  }

  function onSlowAnswer(connection: Answer["connection"], delay: number): void {
    reducedRises = Math.min(reducedRises + RISES_PER_SLOW_ANSWER, MAX_REDUCED_RISES);
    if (delay > VERY_SLOW && limit >= SLOW_SERVER_LIMIT + 1) limit -= 1;
    if (delay <= VERY_SLOW && limit < SLOW_SERVER_LIMIT && connection !== "queueing") limit += 1 / limit;
  }

  function onQuickAnswer(connection: Answer["connection"]): void {
    const takesMore = connection !== "reused" && halvedAt === undefined && reducedRises === 0;
    // A round is `limit` answers, so steps of 1 / limit add about one in each round.
    limit += takesMore ? 1 : 1 / limit;
    reducedRises = Math.max(0, reducedRises - 1);
  }

  function check(): void {
    const silentMs = performance.now() - silentSince;
    // One path of a server can hang while the others work, so waiting subscriptions are let in, six at a time.
    // Unused permits do not count: after a stall of the database, they would all become requests at once.
    if (waiters.size > 0 && silentMs >= SILENCE_MS) limit = Math.max(limit, sending + INITIAL_LIMIT);
    grant();
    if (used > 0 || silentMs < FORGET_AFTER_MS) return;
    clearInterval(checks);
    forget();
  }

  function release(owner: SlotOwner): void {
    count(owner, -1);
    grant();
    if (used === 0 && checks === undefined) forget();
  }

  return {
    waiters,
    acquire(waiter) {
      if (waiters.has(waiter)) return false;
      if (isExempt(waiter.owner) || (hasRoom() && waiters.size === 0)) {
        count(waiter.owner, 1);
        return true;
      }
      waiters.add(waiter);
      checks ??= setInterval(check, CHECK_INTERVAL_MS).unref();
      return false;
    },
    start(owner) {
      // A server that had no request to answer has not been silent.
      if (sending === 0) silentSince = performance.now();
      sending += 1;
      return (answer) => {
        sending -= 1;
        if (answer !== undefined) adjust(answer);
        release(owner);
      };
    },
    release,
  };
}
