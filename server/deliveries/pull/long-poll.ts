import { type ReservedLongPoll } from "#postgres/deliveries/pull/handover.ts";
import { type HandoverTerms, type LeasedDelivery } from "#postgres/deliveries/pull/pull.ts";
import { type Wakeup } from "#runtime/wakeup.ts";

// The lifetime of one long poll. Only this file changes its state:
//
//   keepLongPoll ──▶ kept ── resume ──▶ open ◀── openLongPoll
//                     │                  │
//                    end            finish or end
//                     └─────▶ ended ◀────┘
//
// While a long poll is kept or open, the persist worker can reserve it and lease deliveries to it. Only `finish` passes those
// on to the client. If the long poll ends in any other way, it tells its observer, which has them released.

/** The call of PullDeliveries that a long poll will answer. */
export interface PollingCall {
  /** How many deliveries the client can take. */
  readonly room: number;
  /** Aborted when the client has gone away. */
  readonly signal: AbortSignal;
  readonly wakeup: Wakeup;
}

type State =
  | { readonly name: "kept"; readonly expiry: NodeJS.Timeout }
  | { readonly name: "open"; readonly call: PollingCall }
  | { readonly name: "ended" };

/** What the persist worker has leased to a long poll. */
export interface HandedOver {
  readonly leased: readonly LeasedDelivery[];
  readonly leaseMs: number;
  readonly isMoreDue: boolean;
  /** A time just before the first lease began, by `performance.now()`. */
  readonly reservedAt: number;
}

/** Is told what becomes of a long poll that accepts handovers. */
export interface LongPollObserver {
  /** A transaction has committed leases for it. */
  onLeased(): void;
  onEnded(): void;
  /** It has ended, and may have leases that will never reach its client. */
  onUndelivered(): void;
}

/** One long poll. Disposing of it ends it. */
export interface LongPoll extends Disposable {
  state(): State["name"];
  /** Gives a kept long poll its call. */
  resume(call: PollingCall): void;
  /** Sleeps until the queue may have changed, the call must respond, `ms` have passed or the signal aborts. */
  sleep(ms: number, signal: AbortSignal): Promise<void>;
  /** Whether its call must respond now, because it has deliveries or has ended. */
  mustRespond(): boolean;
  /** Ends it, and returns the deliveries for the response, if any can be passed on. */
  finish(): Promise<HandedOver | undefined>;
  /** Ends it without passing any deliveries on. If a transaction has reserved it, those leases are released when that ends. */
  end(): void;
  /** How many deliveries the persist worker's next transaction may lease to it. */
  freeRoom(): number;
  /** Whether a transaction has leased deliveries to it, or is about to. */
  mayHaveLeases(): boolean;
  /** Sets it aside for one transaction of the persist worker, which must report its outcome. */
  reserve(terms: HandoverTerms): Pick<ReservedLongPoll, "count" | "committed" | "failed">;
}

/** How long `finish` waits for a transaction that has reserved the long poll. It is within the margin of the call's deadline. */
const COMMIT_WAIT_MS = 250;
/** How long a long poll is kept without its call, and so how long a client that dies between two calls delays a delivery. */
const KEEP_MS = 250;
/** A long poll with this much payload gets no more, because one more transaction can add a whole response. */
const MAX_COLLECTED_BYTES = 256 * 1_024;

/** Starts a long poll for a call. It needs an observer only if the persist worker can reserve it. */
export function openLongPoll(call: PollingCall, observer?: LongPollObserver): LongPoll {
  return createLongPoll({ name: "open", call }, call.room, observer);
}

/** Starts a long poll whose call has yet to arrive. It ends unless it is resumed soon. */
export function keepLongPoll(room: number, observer: LongPollObserver): LongPoll {
  const expiry = setTimeout(() => poll.end(), KEEP_MS).unref();
  const poll = createLongPoll({ name: "kept", expiry }, room, observer);
  return poll;
}

function createLongPoll(state: State, room: number, observer: LongPollObserver | undefined): LongPoll {
  /** Resolves when the transaction that has reserved the long poll ends. */
  let reservation: Promise<void> | undefined;
  let handedOver: HandedOver | undefined;

  const isClientGone = (): boolean => state.name === "open" && state.call.signal.aborted;

  function wake(): void {
    if (state.name === "open") state.call.wakeup.notify();
  }

  function end(mustRelease: boolean): void {
    if (state.name === "kept") clearTimeout(state.expiry);
    wake();
    state = { name: "ended" };
    handedOver = undefined;
    observer?.onEnded();
    if (mustRelease) observer?.onUndelivered();
  }

  async function finish(): Promise<HandedOver | undefined> {
    if (reservation !== undefined)
      await Promise.race([reservation, new Promise((resolve) => setTimeout(resolve, COMMIT_WAIT_MS))]);
    const found = handedOver;
    // A transaction that ends later releases every lease of the long poll, so the client must not get the earlier leases.
    const isSettled = reservation === undefined;
    // The call that resumes a kept long poll can have less room than the call before it.
    const canPassOn = found !== undefined && isSettled && !isClientGone() && found.leased.length <= room;
    end(found !== undefined && !canPassOn);
    return canPassOn ? found : undefined;
  }

  function freeRoom(): number {
    if (reservation !== undefined || isClientGone()) return 0;
    const leased = handedOver?.leased ?? [];
    const bytes = leased.reduce((sum, { stored }) => sum + (stored.event.data?.bytes.byteLength ?? 0), 0);
    return bytes < MAX_COLLECTED_BYTES ? room - leased.length : 0;
  }

  function reserve({ leaseMs }: HandoverTerms): ReturnType<LongPoll["reserve"]> {
    const count = freeRoom();
    const reservedAt = performance.now();
    const { promise, resolve } = Promise.withResolvers<void>();
    reservation = promise;

    function settle(): void {
      reservation = undefined;
      resolve();
    }
    // The long poll ends, because the release could otherwise take away what a second transaction leases to it.
    function failed(): void {
      settle();
      end(true);
    }
    function committed(leased: readonly LeasedDelivery[], isMoreDue: boolean): void {
      settle();
      if (leased.length === 0) return;
      if (state.name === "ended") return end(true);
      handedOver = {
        leased: [...(handedOver?.leased ?? []), ...leased],
        leaseMs: Math.min(handedOver?.leaseMs ?? Infinity, leaseMs),
        isMoreDue,
        reservedAt: handedOver?.reservedAt ?? reservedAt,
      };
      observer?.onLeased();
      wake();
    }
    return { count, committed, failed };
  }

  return {
    state: () => state.name,
    resume(call) {
      if (state.name !== "kept") throw new Error("Only a kept long poll can be resumed.");
      clearTimeout(state.expiry);
      state = { name: "open", call };
      room = call.room;
      if (handedOver !== undefined) wake();
    },
    async sleep(ms, signal) {
      if (state.name === "open") await state.call.wakeup.wait(ms, signal);
    },
    mustRespond: () => state.name === "ended" || handedOver !== undefined,
    finish,
    end: () => end(handedOver !== undefined),
    freeRoom,
    mayHaveLeases: () => handedOver !== undefined || reservation !== undefined,
    reserve,
    [Symbol.dispose]: () => end(handedOver !== undefined),
  };
}
