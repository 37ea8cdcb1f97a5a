import { afterEach, beforeEach, expect, it, vi } from "vitest";

import { createMemoryBudget } from "./memory-budget.ts";
import { createDispatcher, type Dispatcher, type DispatcherOptions } from "./dispatcher.ts";

const LEASE_MS = 15_000;

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

/** It is never configured, so it needs nothing to send with. */
function claim(): Dispatcher {
  const options: Partial<DispatcherOptions> = {
    budget: createMemoryBudget(() => {}),
    leaseMs: LEASE_MS,
    requestRecord: () => {},
  };
  return createDispatcher(options as DispatcherOptions, { id: 1, epoch: 1n }, performance.now());
}

it("gives up a lease that nothing has confirmed for its whole length", () => {
  const dispatcher = claim();
  vi.advanceTimersByTime(LEASE_MS - 1);
  expect(dispatcher.state.name).toBe("loading");
  vi.advanceTimersByTime(1);
  expect(dispatcher.state.name).toBe("draining");
});

it("keeps a lease that a heartbeat has confirmed, when a transaction that began earlier ends", () => {
  const dispatcher = claim();
  const transactionStart = performance.now();
  vi.advanceTimersByTime(LEASE_MS - 1);
  dispatcher.confirm(performance.now(), { isRenewed: false, revision: 0 });
  dispatcher.confirm(transactionStart, { isRenewed: true, revision: 0 });
  vi.advanceTimersByTime(LEASE_MS - 1);
  expect(dispatcher.state.name).toBe("loading");
});
