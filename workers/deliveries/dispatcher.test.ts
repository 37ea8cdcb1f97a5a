import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";

import { MAX_STALE_MS } from "#core/erasures/erasure.ts";
import { type DueBatch } from "#postgres/deliveries/due.ts";
import { type DueDelivery } from "#postgres/deliveries/gate.ts";
import { type DispatchState } from "#postgres/deliveries/push/leases.ts";
import { FRONT } from "#postgres/deliveries/position.ts";
import { endWithoutAttempt } from "#postgres/deliveries/transitions.ts";
import { silentLogger } from "#runtime/log.ts";

import { createDispatcher, type DispatcherOptions } from "./dispatcher.ts";
import { type Sender, type SenderEvents } from "./sender.ts";

const LEASE_MS = 15_000;
const END = { time: 99n, position: 0n };

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const positionOf = (id: bigint) => ({ time: id, position: id });

function due(id: bigint, orderKey: bigint | null = null): DueDelivery {
  return { id, queuedAt: id, position: id, orderKey, stored: { event: {} } } as DueDelivery;
}

function batchOf(ready: readonly DueDelivery[], rest: Partial<DueBatch> = {}): DueBatch {
  const nothingElse = {
    followers: new Map(),
    undeliverable: [],
    blockedFrom: undefined,
    blockedIds: [],
    nextDueMs: undefined,
  };
  return { ready, ...nothingElse, isCutOff: false, next: END, revision: 1, ...rest };
}

function revisionOf(revision: number, ordered = false): DispatchState {
  return { subscription: { id: "orders", revision, ordered }, lane: "FAST" } as DispatchState;
}

/** A dispatcher that is sending. The test plays its reader, its recorder and its endpoint. */
function start({ maxInFlight = 10, ordered = false, isQuiet = false } = {}) {
  const sent: bigint[] = [];
  const inFlight = new Map<bigint, DueDelivery>();
  const endpoint = { probe: undefined as Sender["probe"], lane: "FAST", hasKey: true };
  const budget = {
    used: 0,
    hasRoom: true,
    add: (weight: number) => void (budget.used += weight),
    remove: (weight: number) => void (budget.used -= weight),
  };
  const asked = {
    requestRead: vi.fn<DispatcherOptions["requestRead"]>(),
    requestRecord: vi.fn<DispatcherOptions["requestRecord"]>(),
    onUnsignable: vi.fn<DispatcherOptions["onUnsignable"]>(),
    onClosed: vi.fn<DispatcherOptions["onClosed"]>(),
  };
  const origin = { isFree: true, waiting: 0, acquire: () => origin.isFree, cancel: vi.fn<() => void>() };
  let events: SenderEvents;
  const sender: Sender = {
    origin,
    configure() {
      if (!endpoint.hasKey) throw new Error("no key");
    },
    waitMs: () => (inFlight.size < maxInFlight ? 0 : Infinity),
    send(delivery) {
      sent.push(delivery.id);
      inFlight.set(delivery.id, delivery);
    },
    idle() {},
    abort: () => inFlight.clear(),
    report: () => ({ revision: 1, lane: endpoint.lane }) as ReturnType<Sender["report"]>,
    isWaiting: false,
    isPacing: false,
    get inFlight() {
      return inFlight.size;
    },
    get probe() {
      return endpoint.probe;
    },
  };
  const createSender = (_: DispatchState, given: SenderEvents): Sender => ((events = given), sender);
  const options = { ...asked, budget, createSender, leaseMs: LEASE_MS, log: silentLogger };
  const dispatcher = createDispatcher(options, { id: 1, epoch: 1n }, performance.now(), isQuiet);
  dispatcher.configure(revisionOf(1, ordered));

  /** Returns what the dispatcher asked for. */
  function read(ready: readonly DueDelivery[], rest?: Partial<DueBatch>) {
    const request = dispatcher.beginRead(100)!;
    dispatcher.endRead(batchOf(ready, rest));
    return request;
  }

  /** Ends a request: with success, or with a retry after a delay. */
  function answer(id: bigint, delayMs?: number): void {
    const delivery = inFlight.get(id)!;
    inFlight.delete(id);
    const state = delayMs === undefined ? "DELIVERED" : "RETRYING";
    events.onUpdate({ delivery, transition: { state, attemptCount: 1, ...(delayMs && { delayMs }) } });
    events.onChange();
  }

  function record({ limit = 100, isCommitted = true } = {}) {
    const report = dispatcher.beginRecord(limit)!;
    dispatcher.endRecord(report, isCommitted);
    return { ...report, ids: report.updates.map(({ delivery }) => delivery.id) };
  }

  return { ...asked, dispatcher, sent, inFlight, endpoint, origin, budget, read, answer, record };
}

describe("waiting for a server that others use too", () => {
  it("asks for no read until it has a permit, and then reads its share", () => {
    const { dispatcher, origin, requestRead, sent, read } = start();
    read([]);
    requestRead.mockClear();
    Object.assign(origin, { isFree: false, waiting: 500 });
    dispatcher.wake();
    expect(requestRead).not.toHaveBeenCalled();
    origin.isFree = true;
    dispatcher.advance();
    expect(requestRead).toHaveBeenCalled();
    // The waiting subscriptions share 1,000 deliveries.
    expect(read([due(1n)]).limit).toBe(1_000 / origin.waiting);
    expect(sent).toEqual([1n]);
  });

  it.each(["finds nothing", "is full", "drains"])("returns its permit when it %s", (what) => {
    const { dispatcher, origin, read } = start({ maxInFlight: 1 });
    origin.cancel.mockClear();
    if (what === "drains") dispatcher.drain();
    else read(what === "is full" ? [due(1n), due(2n)] : []);
    expect(origin.cancel).toHaveBeenCalled();
  });
});

describe("a quiet webhook", () => {
  it("gives up its lease with the record of its last delivery", () => {
    const { dispatcher, read, answer, record } = start({ isQuiet: true });
    read([due(1n), due(2n)]);
    answer(1n);
    expect(record()).toMatchObject({ ids: [1n], release: false });
    answer(2n);
    expect(record()).toMatchObject({ ids: [2n], release: true });
    expect(dispatcher.state.name).toBe("closed");
  });

  it.each([
    ["the delivery is to be retried", {}, 1_000],
    ["another is to be retried", { nextDueMs: 1_000 }, undefined],
    ["more are due", { nextDueMs: 0 }, undefined],
  ])("keeps its lease if %s", (_, batch, delayMs) => {
    const { read, answer, record } = start({ isQuiet: true });
    read([due(1n)], batch);
    answer(1n, delayMs);
    expect(record().release).toBe(false);
  });
});

describe("reading", () => {
  it("sends in order within the sender's limit, and leaves a delivery out of reads until its outcome is committed", () => {
    const { dispatcher, sent, read, answer, record } = start({ maxInFlight: 1 });
    expect(read([due(1n), due(2n)], { nextDueMs: 0 })).toMatchObject({ from: FRONT, skip: [] });
    expect(sent).toEqual([1n]);
    answer(1n);
    expect(sent).toEqual([1n, 2n]);
    expect(read([], { nextDueMs: 0 })).toMatchObject({ from: END, skip: [1n, 2n] });
    record();
    expect(read([]).skip).toEqual([2n]);
    expect(dispatcher.isIdle).toBe(false);
    answer(2n);
    record();
    expect(dispatcher.isIdle).toBe(true);
  });

  it("repeats a read that failed, and keeps a wake-up that came during a read", () => {
    const { dispatcher, read } = start();
    dispatcher.beginRead(100);
    dispatcher.endRead(undefined);
    expect(dispatcher.beginRead(100)?.from).toEqual(FRONT);
    dispatcher.wake(positionOf(5n));
    dispatcher.endRead(batchOf([]));
    expect(read([]).from).toEqual(positionOf(5n));
    expect(dispatcher.beginRead(100)).toBeUndefined();
  });

  it("asks for a read when a retry is due", () => {
    const { requestRead, read, answer, record } = start();
    read([due(1n)]);
    answer(1n, 1_000);
    record();
    requestRead.mockClear();
    vi.advanceTimersByTime(999);
    expect(requestRead).not.toHaveBeenCalled();
    vi.advanceTimersByTime(1);
    expect(requestRead).toHaveBeenCalled();
  });

  it("reads a delivery again that has waited long enough to be erased, and then reads fewer", () => {
    const { sent, budget, read, answer } = start({ maxInFlight: 1 });
    read([due(1n), due(2n)]);
    vi.advanceTimersByTime(MAX_STALE_MS);
    expect(budget.used).toBe(0);
    answer(1n);
    expect(sent).toEqual([1n]);
    expect(read([])).toMatchObject({ from: positionOf(2n), skip: [1n], limit: 1 });
  });

  it("does not send a key's next delivery while a cancelled one is in flight, and returns to it afterwards", () => {
    const { sent, read, answer, record } = start({ ordered: true });
    read([due(1n, 7n)], { nextDueMs: 0 });
    read([due(2n, 7n), due(3n, 8n)], { nextDueMs: 0 });
    expect(sent).toEqual([1n, 3n]);
    expect(read([]).skip).toEqual([1n, 3n, 2n]);
    answer(1n);
    record();
    expect(read([])).toMatchObject({ from: positionOf(1n), skip: [3n] });
  });

  it("grows while it finds only expired deliveries", () => {
    const { read, record } = start();
    const undeliverable = Array.from({ length: 8 }, (_, id) =>
      endWithoutAttempt(due(BigInt(id)), { state: "FAILED" }),
    );
    read([], { undeliverable, nextDueMs: 0 });
    record();
    expect(read([]).limit).toBe(2 * undeliverable.length);
  });

  it("waits until what was in the way is recorded, which an earlier record does not do", () => {
    const { dispatcher, read, record } = start();
    const earlier = dispatcher.beginRecord(100)!;
    const undeliverable = [endWithoutAttempt(due(1n), { state: "CANCELLED" })];
    read([], { undeliverable, blockedFrom: positionOf(2n), nextDueMs: 0 });
    dispatcher.endRecord(earlier, true);
    expect(dispatcher.beginRead(100)).toBeUndefined();
    expect(record()).toMatchObject({ ids: [1n], parkFrom: positionOf(2n) });
    expect(read([]).from).toEqual(positionOf(2n));
  });
});

describe("deliveries that come straight from storing", () => {
  it("are sent at once, and only once if a read that is under way finds them too", () => {
    const { dispatcher, sent } = start();
    dispatcher.beginRead(100);
    dispatcher.offer([due(1n)]);
    expect(sent).toEqual([1n]);
    dispatcher.endRead(batchOf([due(1n)]));
    expect(sent).toEqual([1n]);
  });

  it("are not sent again if a read found them first, even once they are recorded", () => {
    const { dispatcher, sent, read, answer, record } = start();
    read([due(1n)]);
    answer(1n);
    record();
    dispatcher.offer([due(1n)]);
    expect(sent).toEqual([1n]);
  });

  it("are left to a read if they follow a change", () => {
    const { dispatcher, sent, budget, read } = start();
    read([]);
    dispatcher.notice(2);
    dispatcher.offer([due(1n)]);
    expect([sent, budget.used]).toEqual([[], 0]);
    dispatcher.configure(revisionOf(2));
    expect(read([])).toMatchObject({ from: positionOf(1n), skip: [] });
  });

  it("are left to a read behind a backlog, without room, if the subscription is ordered, or while the circuit is open", () => {
    const all = [start(), start(), start({ ordered: true }), start()] as const;
    all[0].read([], { nextDueMs: 0 });
    all[1].budget.hasRoom = false;
    all[3].endpoint.probe = { retryWaitMs: 0 };
    for (const { dispatcher, sent, read } of all) {
      dispatcher.offer([due(1n)]);
      expect([sent, read([]).skip]).toEqual([[], []]);
    }
  });
});

it("sends only a probe that was chosen after the last request ended, once the circuit has opened", () => {
  const { dispatcher, sent, endpoint, read, answer } = start({ maxInFlight: 2 });
  read([due(1n), due(2n), due(3n)]);
  endpoint.probe = { retryWaitMs: 0 };
  answer(1n, 1_000);
  expect(dispatcher.beginRead(100)).toBeUndefined();
  answer(2n, 1_000);
  expect(read([due(9n)])).toMatchObject(endpoint.probe);
  expect(sent).toEqual([1n, 2n, 9n]);
});

describe("a change of the subscription", () => {
  it("stops sending until it is loaded, and what a read found meanwhile is read again", () => {
    const { dispatcher, sent, read } = start();
    read([due(1n)], { revision: 2 });
    expect(dispatcher.state.name).toBe("loading");
    dispatcher.configure(revisionOf(2));
    expect(sent).toEqual([]);
    expect(read([due(1n)], { revision: 2 }).from).toEqual(FRONT);
    expect(sent).toEqual([1n]);
  });

  it("to secrets that cannot be decrypted is reported, and gives up the lease without an attempt", () => {
    const { dispatcher, endpoint, onUnsignable } = start();
    endpoint.hasKey = false;
    dispatcher.configure(revisionOf(2));
    expect(onUnsignable.mock.calls).toMatchObject([[{ revision: 2 }, expect.stringContaining("orders")]]);
    expect(dispatcher.beginRecord(10)).toMatchObject({ release: true, updates: [] });
  });
});

describe("recording", () => {
  it("is urgent unless the delivery succeeded and has no key, and is asked for when the lane changes", () => {
    const { dispatcher, requestRecord, endpoint, read, answer } = start();
    read([due(1n), due(2n), due(3n, 7n)]);
    answer(1n);
    answer(2n, 1_000);
    answer(3n);
    endpoint.lane = "SLOW";
    dispatcher.advance();
    expect(requestRecord.mock.calls.map(([, isUrgent]) => isUrgent)).toEqual([false, true, true, false]);
  });

  it("takes one transaction at a time, and keeps each outcome until it is committed", () => {
    const { dispatcher, budget, read, answer, record } = start();
    read([due(1n), due(2n)]);
    answer(1n);
    expect(record({ isCommitted: false }).ids).toEqual([1n]);
    const report = dispatcher.beginRecord(100)!;
    answer(2n);
    expect(dispatcher.beginRecord(100)).toBeUndefined();
    dispatcher.endRecord(report, true);
    expect(record().ids).toEqual([2n]);
    expect(budget.used).toBe(0);
  });
});

describe("the lease", () => {
  it("is released only with the last outcome, and what was not sent is passed on", () => {
    const { dispatcher, sent, onClosed, read, answer, record } = start({ maxInFlight: 2 });
    read([due(1n), due(2n), due(3n)]);
    dispatcher.drain();
    expect(record().release).toBe(false);
    answer(1n);
    answer(2n);
    expect(record({ limit: 1 }).release).toBe(false);
    expect(record({ limit: 1 }).release).toBe(true);
    expect(sent).toEqual([1n, 2n]);
    expect(onClosed).toHaveBeenCalledExactlyOnceWith(dispatcher, true);
  });

  it("allows no new request once it has run out, but those in flight go on while it is confirmed", () => {
    const { dispatcher, inFlight, read } = start();
    read([due(1n)], { nextDueMs: 0 });
    vi.advanceTimersByTime(LEASE_MS - 1);
    dispatcher.confirm(performance.now(), { isRenewed: false, revision: 1 });
    vi.advanceTimersByTime(1);
    read([due(2n)]);
    expect([...inFlight.keys()]).toEqual([1n]);
    dispatcher.confirm(performance.now(), { isRenewed: true, revision: 1 });
    dispatcher.advance();
    expect([...inFlight.keys()]).toEqual([1n, 2n]);
  });

  it("is given up if nothing has confirmed it for its whole length, and what has finished is still recorded", () => {
    const { dispatcher, inFlight, read, answer, record } = start();
    read([due(1n), due(2n)]);
    answer(1n);
    vi.advanceTimersByTime(LEASE_MS - 1);
    expect(dispatcher.state.name).toBe("sending");
    vi.advanceTimersByTime(1);
    expect([dispatcher.state.name, inFlight.size]).toEqual(["draining", 0]);
    expect(record()).toMatchObject({ ids: [1n], release: true });
  });

  it("is kept after a heartbeat has confirmed it, when a transaction that began earlier ends", () => {
    const { dispatcher } = start();
    const transactionStart = performance.now();
    vi.advanceTimersByTime(LEASE_MS - 1);
    dispatcher.confirm(performance.now(), { isRenewed: false, revision: 1 });
    dispatcher.confirm(transactionStart, { isRenewed: true, revision: 1 });
    vi.advanceTimersByTime(LEASE_MS - 1);
    expect(dispatcher.state.name).toBe("sending");
  });

  it("leaves no request, memory or timer behind if it is lost during a record", () => {
    const { dispatcher, inFlight, budget, read, answer } = start({ maxInFlight: 1 });
    read([due(1n), due(2n), due(3n)]);
    answer(1n);
    const report = dispatcher.beginRecord(100)!;
    dispatcher.close();
    dispatcher.endRecord(report, true);
    dispatcher.confirm(performance.now(), { isRenewed: true, revision: 1 });
    expect([inFlight.size, budget.used, vi.getTimerCount()]).toEqual([0, 0, 0]);
    expect(dispatcher.beginRecord(100)).toBeUndefined();
  });
});
