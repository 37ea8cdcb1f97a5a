import { Code, type ConnectError } from "@connectrpc/connect";
import { createSemaphore } from "#runtime/semaphore.ts";
import { onAbort } from "../rpc/call.ts";
import { toConnectError } from "../rpc/errors.ts";
import { createSharedCounter, type Share } from "../tenants/shares.ts";
import { AGGREGATION_WAIT_MS, aggregationWaitMs } from "./aggregate-wait.ts";

// Nobody knows an aggregation's size before it has run, so a call reserves memory as it grows:
//
// 1. Its first MiB needs no reservation.
// 2. Beyond that, it takes from a pool that all calls share.
// 3. If its share of the pool has no room, it takes the server's one permit for a large call, and leaves the pool.
// 4. If another call has that permit, it drops what it has computed, waits for the permit, and starts again.

const MIB = 1024 * 1024;
const UNRESERVED_BYTES = MIB;
const POOL_BYTES = 32 * MIB;
const LARGE_CALLS = { concurrency: 1, queue: 32, waitMs: AGGREGATION_WAIT_MS };
/** After this long, a tenant loses the permit as soon as another call waits for it. */
const TENANT_PERMIT_MS = 30_000;
const CHECK_MS = 1_000;
const RETRY_AFTER_MS = 10_000;

/** An aggregation cannot grow now. Drop it, call {@link MemoryLease.waitForRoom}, and start again. */
export class NoRoomError extends Error {}

/** The memory of one call. Dispose of it when the call ends. */
export interface MemoryLease extends Disposable {
  /**
   * Lets the call use this many bytes in all.
   *
   * @throws NoRoomError if other calls have the memory.
   */
  readonly reserve: (bytes: number) => void;
  /**
   * Waits until {@link reserve} can no longer fail.
   *
   * @throws ConnectError STREAM_CAPACITY if that takes too long.
   */
  readonly waitForRoom: (signal: AbortSignal) => Promise<void>;
}

/** The call that holds a lease. */
interface Holder {
  /** Aborted when the call ends. */
  readonly signal: AbortSignal;
  /** Ends the call with an error. */
  readonly abort: (error: ConnectError) => void;
}

/** Gives a call a lease, which has no memory yet. */
export type LeaseMemory = (share: Share, holder: Holder) => MemoryLease;

/** Creates the memory budget of one server's aggregations. */
export function createAggregateMemory(tenantsOnly: boolean): LeaseMemory {
  const pool = createSharedCounter(POOL_BYTES, tenantsOnly);
  const largeCalls = createSemaphore(LARGE_CALLS);

  return (share, { signal, abort }) => {
    const held = new DisposableStack();
    let pooledBytes = 0;
    let isLarge = false;

    function leavePool(): void {
      pool.add(share, -pooledBytes);
      pooledBytes = 0;
    }

    function becomeLarge(permit: Disposable): void {
      if (held.disposed) return permit[Symbol.dispose]();
      held.use(permit);
      isLarge = true;
      leavePool();
      if (share === "operator") return;
      const deadline = Date.now() + TENANT_PERMIT_MS;
      const timer = setInterval(() => {
        if (Date.now() >= deadline && largeCalls.waiting > 0) abort(tookTooLong());
      }, CHECK_MS);
      held.defer(() => clearInterval(timer));
    }

    held.defer(leavePool);
    // If the client is gone, the call's generator may never be resumed.
    onAbort(signal, () => held.dispose());
    return {
      reserve(bytes) {
        if (isLarge || bytes <= UNRESERVED_BYTES + pooledBytes) return;
        signal.throwIfAborted();
        const more = Math.ceil((bytes - UNRESERVED_BYTES - pooledBytes) / MIB) * MIB;
        const wasGranted = pool.add(share, more);
        if (wasGranted) {
          pooledBytes += more;
          return;
        }
        const permit = largeCalls.tryAcquire();
        if (permit === undefined) throw new NoRoomError();
        becomeLarge(permit);
      },
      async waitForRoom(waiting) {
        leavePool();
        const priority = share === "operator" ? "soon" : "later";
        const permit = await largeCalls.acquire(waiting, priority, aggregationWaitMs(share));
        if (permit === undefined) throw noRoom("Another large aggregation is running.");
        becomeLarge(permit);
      },
      [Symbol.dispose]: () => held.dispose(),
    };
  };
}

function tookTooLong(): ConnectError {
  return noRoom(
    `This large aggregation took more than ${TENANT_PERMIT_MS / 1_000} s, and another is waiting.`,
  );
}

function noRoom(problem: string): ConnectError {
  return toConnectError({
    code: Code.Unavailable,
    reason: "STREAM_CAPACITY",
    message: `${problem} Retry later, use fewer groups, or narrow the filter.`,
    retryAfterMs: RETRY_AFTER_MS,
  });
}
