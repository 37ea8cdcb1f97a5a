import * as fc from "fast-check";
import { describe, expect, it } from "vitest";

import { createRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";
import {
  type Answer,
  type History,
  type ModelEvent,
  RESPONSE_MS,
  type Scenario,
  SETTINGS,
  simulate,
  TIMEOUT_MS,
} from "./model.ts";

const [SECOND, MINUTE, HOUR] = [1_000, 60_000, 3_600_000];
/** Five attempts in about three minutes. */
const SHORT_SCHEDULE = [5 * SECOND, 30 * SECOND, MINUTE, MINUTE];

/** Events at random times, often in bursts. */
function events(
  answer: Answer,
  minLength: number,
  maxLength: number,
  withinMs: number,
): fc.Arbitrary<ModelEvent[]> {
  const at = fc.oneof(
    fc.constant(0),
    fc.nat(withinMs / SECOND).map((seconds) => seconds * SECOND),
    fc.nat(withinMs),
  );
  return fc.array(
    at.map((time) => ({ at: time, answer })),
    { minLength, maxLength, size: "max" },
  );
}

/** A good event every `everyMs`, from `from` until before `to`. */
function steady(from: number, to: number, everyMs: number): ModelEvent[] {
  return Array.from({ length: Math.ceil((to - from) / everyMs) }, (_, index) => ({
    at: from + index * everyMs,
    answer: "ok",
  }));
}

async function check<T>(
  numRuns: number,
  input: fc.Arbitrary<T>,
  test: (value: T, run: (scenario: Omit<Scenario, "random">) => History) => void,
): Promise<void> {
  const numbers = createRandom(SEED);
  const random = (): number => (numbers.below(1_000) + 0.5) / 1_000;
  const property = fc.property(input, (value) =>
    test(value, (scenario) => simulate({ ...scenario, random })),
  );
  await fc.assert(property, { seed: SEED, numRuns, endOnFailure: true });
}

const good = ({ deliveries }: History) => deliveries.filter(({ answer }) => answer === "ok");
const bad = ({ deliveries }: History) => deliveries.filter(({ answer }) => answer !== "ok");
const longestWait = (history: History) =>
  Math.max(...good(history).map(({ at, endedAt = Infinity }) => endedAt - at));

describe("bad events", () => {
  it("delay a good one by at most the first probe delay, if there are up to a dozen", async () => {
    const mix = fc.tuple(events("error", 1, 12, 10 * MINUTE), events("ok", 1, 6, HOUR), fc.boolean());
    await check(150, mix, ([failing, others, isOrdered], run) => {
      const all = [...failing, ...others].map((event, key) => ({
        ...event,
        key: isOrdered ? key : undefined,
      }));
      // Probes go one at a time, so allow a response for each of the up to 12 + 6 events, and two to spare.
      expect(longestWait(run({ events: all }))).toBeLessThanOrEqual(SETTINGS.probeDelayMs + 20 * RESPONSE_MS);
    });
  });

  it("delay later good ones only until the next probe and a free slot, if there are hundreds or they time out", async () => {
    const failing = fc.oneof(events("error", 100, 400, 0), events("timeout", 5, 40, 0));
    await check(20, fc.tuple(failing, events("ok", 1, 30, 20 * MINUTE)), ([burst, others], run) => {
      const history = run({
        events: [...burst, ...others, ...steady(HOUR, 3 * HOUR, 10 * MINUTE)],
        delaysMs: SHORT_SCHEDULE,
      });
      for (const { at, endedAt = Infinity } of good(history)) {
        const nextProbe = history.requests.find((request) => request.probe && request.at >= at);
        const from = Math.min(nextProbe?.at ?? at, at + SETTINGS.maxProbeDelayMs + TIMEOUT_MS);
        expect(endedAt).toBeLessThanOrEqual(from + TIMEOUT_MS + SECOND);
      }
    });
  });

  it("fail on their schedule and release their keys, if there are up to four, without opening the circuit", async () => {
    await check(30, events("error", 1, 4, MINUTE), (heads, run) => {
      const all = heads.flatMap((event, key): ModelEvent[] => [
        { ...event, key },
        { at: event.at, answer: "ok", key },
      ]);
      const history = run({ events: all, delaysMs: SHORT_SCHEDULE });
      expect(history.hasOpened).toBe(false);
      expect(longestWait(history)).toBeLessThan(3 * MINUTE);
    });
  });

  it("use all their attempts, fail and disable nothing, while other events succeed", async () => {
    const failing = fc.tuple(events("error", 0, 150, 10 * MINUTE), events("timeout", 0, 20, 10 * MINUTE));
    await check(
      20,
      fc.tuple(failing, fc.integer({ min: 20 * SECOND, max: 10 * MINUTE })),
      ([kinds, everyMs], run) => {
        const history = run({
          events: [...kinds.flat(), ...steady(0, HOUR, everyMs)],
          delaysMs: SHORT_SCHEDULE,
        });
        expect(history.disabledAt).toBeUndefined();
        expect(
          good(history).filter(({ state, attemptCount }) => state !== "DELIVERED" || attemptCount !== 1),
        ).toEqual([]);
        expect(
          bad(history).filter(
            ({ state, attemptCount }) => state !== "FAILED" || attemptCount !== SHORT_SCHEDULE.length + 1,
          ),
        ).toEqual([]);
      },
    );
  });
});

describe("an outage", () => {
  const answers = fc.constantFrom<Answer>("error", "timeout", "throttle");

  it("gets few requests, fails no delivery, and disables the subscription after five days", async () => {
    await check(8, fc.tuple(events("ok", 5, 25, SECOND), answers), ([all, answer], run) => {
      const history = run({
        events: all,
        outages: [{ from: 0, to: Infinity, answer }],
        delaysMs: SHORT_SCHEDULE,
      });
      expect(history.deliveries.filter(({ endedAt }) => endedAt !== undefined)).toEqual([]);
      // Only a failed request disables it, and those are up to five minutes and a timeout apart.
      expect(history.disabledAt! - SETTINGS.disableAfterMs).toSatisfy(
        (late: number) => late >= 0 && late < 6 * MINUTE,
      );
      const rounds = new Set(history.requests.flatMap(({ at }) => (at > SECOND && at < HOUR ? at : [])));
      // An hour has 12 waits of five minutes. The rest allows for the first probes, and the shorter waits that double up to
      // that.
      expect(rounds.size).toBeLessThan(30);
    });
  });

  it("loses no good event, in any mix with bad events and ordered keys", async () => {
    const outage = fc
      .tuple(fc.nat(HOUR), fc.nat(HOUR), answers)
      .map(([from, lengthMs, answer]) => ({ from, to: from + lengthMs, answer }));
    const mix = fc.record({
      kinds: fc.tuple(
        events("ok", 0, 60, 2 * HOUR),
        events("error", 0, 20, 2 * HOUR),
        events("timeout", 0, 5, 2 * HOUR),
      ),
      outages: fc.array(outage, { maxLength: 3 }),
      keys: fc.option(fc.integer({ min: 1, max: 20 }), { nil: undefined, freq: 2 }),
    });
    await check(40, mix, ({ kinds, outages, keys }, run) => {
      const keyed = kinds.flat().map((event, index) => ({ ...event, key: keys && index % keys }));
      const delaysMs = [5 * SECOND, 5 * MINUTE, HOUR, 2 * HOUR];
      const history = run({ events: [...keyed, ...steady(2 * HOUR, 100 * HOUR, HOUR)], outages, delaysMs });
      expect(history.disabledAt).toBeUndefined();
      expect(good(history).filter(({ state }) => state !== "DELIVERED")).toEqual([]);
      expect(bad(history).filter(({ state }) => state !== "FAILED")).toEqual([]);
    });
  });
});
