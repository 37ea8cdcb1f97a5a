import { expect, test } from "vitest";

import { createBatchPacer } from "./batch-pacer.ts";

const RUN_MS = 60_000;

interface Machine {
  /** How long a batch takes, and for how long it keeps the event loop working. */
  readonly batchMs: number;
  readonly activeMs: number;
}

const BUSY: Machine = { batchMs: 6, activeMs: 5.4 };

/** Simulates a queue. With `roundTripMs`, each publisher sends its next record that long after the answer. */
function simulate(isPaced: boolean, machine: Machine, first: readonly number[], roundTripMs?: number) {
  const arrivals = [...first];
  const total = { records: 0, batches: 0, waits: 0 };
  const pacer = createBatchPacer(() => total.batches * machine.activeMs);
  let now = 0;
  let next = 0;
  function admit(): void {
    for (; arrivals[next]! <= now; next++) pacer.add(1);
  }
  while (now < RUN_MS && (total.records < next || next < arrivals.length)) {
    if (total.records === next) now = Math.max(now, arrivals[next]!);
    admit();
    const delayMs = isPaced ? pacer.delayAt(now) : 0;
    if (delayMs > 0) total.waits += 1;
    now += delayMs;
    admit();
    const end = next;
    now += machine.batchMs;
    total.batches += 1;
    for (; total.records < end; total.records++)
      if (roundTripMs !== undefined) arrivals.push(now + roundTripMs);
    admit();
    pacer.endAt(now, next > end);
  }
  return total;
}

const spaced = (length: number, gapMs: number): number[] =>
  Array.from({ length }, (_, index) => index * gapMs);

const atRate = (perSecond: number, ms = RUN_MS): number[] =>
  spaced((perSecond * ms) / 1_000, 1_000 / perSecond);

test.for([
  { machine: BUSY, perSecond: 200, intervalMs: 12 },
  { machine: { batchMs: 2, activeMs: 1.8 }, perSecond: 1_000, intervalMs: 4 },
  { machine: { batchMs: 24, activeMs: 24 }, perSecond: 100, intervalMs: 40 },
])("records that queue at $perSecond a second are mostly sent every $intervalMs ms", (each) => {
  const { batches } = simulate(true, each.machine, atRate(each.perSecond));
  expect(RUN_MS / batches).toBeGreaterThan(0.9 * each.intervalMs);
  expect(RUN_MS / batches).toBeLessThanOrEqual(each.intervalMs);
});

test("records that seldom queue never wait, although the process is busy", () => {
  expect(simulate(true, { batchMs: 6, activeMs: 9 }, atRate(100)).waits).toBe(0);
});

test("records never wait in an idle process, although they queue for a slow database", () => {
  expect(simulate(true, { batchMs: 10, activeMs: 4.5 }, atRate(200)).waits).toBe(0);
});

test("a few bursts a second never wait", () => {
  const bursts = spaced(600, 100).flatMap((at) => [at, at, at + 3, at + 6]);
  expect(simulate(true, BUSY, bursts).waits).toBe(0);
});

test("the waiting ends with the load that caused it", () => {
  const load = atRate(200, 10_000);
  const later = atRate(100, 20_000).map((at) => 10_000 + at);
  const { waits } = simulate(true, BUSY, load);
  expect(simulate(true, BUSY, [...load, ...later]).waits - waits).toBeLessThan(2_000 / 12);
});

test.for([1, 100])("a lone publisher that awaits each call of %i records never waits", (records) => {
  expect(simulate(true, BUSY, spaced(records, 0), 0.5).waits).toBe(0);
});

// A relay's pass is still running when a handler gets its event and records the next one.
test("a chain in which each record causes the next never waits, although that arrives during the batch", () => {
  expect(simulate(true, { batchMs: 20, activeMs: 16 }, [0], -1).waits).toBe(0);
});

test.for([2, 4, 8, 32])("%i publishers that wait for each answer keep their rate", (clients) => {
  for (const roundTripMs of [0.5, 2, 4, 10]) {
    const run = (isPaced: boolean): number =>
      simulate(isPaced, BUSY, spaced(clients, 0.05), roundTripMs).records;
    expect(run(true) / run(false)).toBeGreaterThan(0.95);
  }
});
