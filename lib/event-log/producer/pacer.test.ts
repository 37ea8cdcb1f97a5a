import { expect, test } from "vitest";

import { createPacer, type Pacer } from "./pacer.ts";

const RUN_MS = 60_000;
const APPEND_MS = 2.5;
const whileBusy = (elapsedMs: number): number => Math.max(0, 8 - elapsedMs);

/** Simulates a queue. With `roundTripMs`, each publisher sends its next record that long after the answer. */
function simulate(pacer: Pacer | undefined, first: readonly number[], roundTripMs?: number) {
  const arrivals = [...first];
  let [now, records, batches] = [0, 0, 0];
  let next = 0;
  function admit(): void {
    for (; arrivals[next]! <= now; next++) pacer?.add();
  }
  while (now < RUN_MS && next < arrivals.length) {
    now = Math.max(now, arrivals[next]!);
    admit();
    now += pacer?.delayAt(now) ?? 0;
    admit();
    now += APPEND_MS;
    batches += 1;
    for (; records < next; records++) if (roundTripMs !== undefined) arrivals.push(now + roundTripMs);
  }
  return { records, batches };
}

const spaced = (length: number, gapMs: number): number[] =>
  Array.from({ length }, (_, index) => index * gapMs);

test("500 records a second are mostly sent every 8 ms", () => {
  const { batches } = simulate(createPacer(whileBusy), spaced(RUN_MS / 2, 2));
  expect(RUN_MS / batches).toBeGreaterThan(6);
  expect(RUN_MS / batches).toBeLessThanOrEqual(8);
});

test("fewer than two records in 8 ms never wait, although some share a batch", () => {
  const arrivals = spaced(RUN_MS / 50, 50).flatMap((at) => [at, ...spaced(10, 5).map((gap) => at + gap)]);
  expect(simulate(createPacer(whileBusy), arrivals)).toEqual(simulate(undefined, arrivals));
});

test("a few bursts a second never wait", () => {
  const bursts = spaced(600, 100).flatMap((at) => [at, at, at + 3, at + 6]);
  expect(simulate(createPacer(whileBusy), bursts)).toEqual(simulate(undefined, bursts));
});

test("a lone publisher, such as that of an ordered key, never waits", () => {
  expect(simulate(createPacer(whileBusy), [0], 0.5)).toEqual(simulate(undefined, [0], 0.5));
});

test.for([2, 4, 8, 32])("%i publishers that wait for each answer keep their rate", (clients) => {
  for (const roundTripMs of [0.5, 2, 4, 10]) {
    const run = (pacer?: Pacer): number => simulate(pacer, spaced(clients, 0.05), roundTripMs).records;
    expect(run(createPacer(whileBusy)) / run()).toBeGreaterThan(0.93);
  }
});
