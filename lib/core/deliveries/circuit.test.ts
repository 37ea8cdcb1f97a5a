import { describe, expect, it } from "vitest";

import {
  type Circuit,
  type CircuitInput,
  CLOSED_CIRCUIT,
  nextCircuit,
  withoutStaleWaits,
} from "./circuit.ts";

const SETTINGS = { probeDelayMs: 30_000, maxProbeDelayMs: 300_000 };

function after(circuit: Circuit, ...inputs: (Partial<CircuitInput> & { now?: number })[]): Circuit {
  const defaults = { outcome: "RETRYABLE", probe: false, position: 1, isFirst: true, mayOpen: true } as const;
  return inputs.reduce<Circuit>(
    (current, { now = 0, ...input }) => nextCircuit(current, { ...defaults, ...input }, SETTINGS, now),
    circuit,
  );
}

const times = (count: number, input: Partial<CircuitInput> = {}) =>
  Array.from({ length: count }, () => input);
const OPEN = after(CLOSED_CIRCUIT, ...times(5));
const OUTAGE = after(CLOSED_CIRCUIT, ...times(50));
const THROTTLED = { outcome: "THROTTLED", retryAfterMs: 1_000 } as const;

describe("a circuit", () => {
  it("opens after five first attempts have failed in a row", () => {
    expect(after(CLOSED_CIRCUIT, ...times(4)).state).toBe("CLOSED");
    expect(OPEN).toMatchObject({ state: "OPEN", holdUntil: 30_000, unavailableSince: 0 });
  });

  it("opens as soon for the past events of an ordered catch-up", () => {
    expect(after(CLOSED_CIRCUIT, ...times(5, { position: 1 - 2 ** 52 })).state).toBe("OPEN");
  });

  it("is not opened by retries, by failures between successes, or by Weir's own events", () => {
    expect(after(CLOSED_CIRCUIT, ...times(4), ...times(20, { isFirst: false })).state).toBe("CLOSED");
    expect(after(CLOSED_CIRCUIT, {}, { outcome: "SUCCEEDED" }, ...times(4)).state).toBe("CLOSED");
    expect(after(CLOSED_CIRCUIT, ...times(5, { mayOpen: false })).state).toBe("CLOSED");
  });

  it("doubles the wait after each failed probe, up to the limit", () => {
    const waits = [1, 2, 3, 4, 5].map((probes) => after(OUTAGE, ...times(probes, { probe: true })).holdUntil);
    expect(waits).toEqual([60_000, 120_000, 240_000, 300_000, 300_000]);
  });

  it("makes only retries wait longer, until more than a dozen deliveries have failed", () => {
    // Five failures opened it, and seven probes make a dozen. Only the retry and the 13th failure double the 30 s.
    const few = after(OPEN, ...times(7, { probe: true }), { probe: true, isFirst: false });
    expect(few).toMatchObject({ holdUntil: 30_000, retriesHeldUntil: 60_000 });
    expect(after(few, { probe: true }).holdUntil).toBe(120_000);
  });

  it.each([true, false])("closes after any success (probe: %s)", (probe) => {
    const { state, holdUntil, unavailableSince } = after(OUTAGE, { outcome: "SUCCEEDED", probe });
    expect([state, holdUntil, unavailableSince]).toEqual(["CLOSED", undefined, undefined]);
  });

  it("lets the backlog behind a successful probe fail, but not without end", () => {
    const closed = after(OUTAGE, { outcome: "SUCCEEDED", probe: true, position: 5_000 });
    // These have position 1, so the probe has overtaken them, and it takes 1,000 failures instead of five.
    expect(after(closed, ...times(999)).state).toBe("CLOSED");
    expect(after(closed, ...times(1_000)).state).toBe("OPEN");
    expect(after(closed, ...times(5, { position: 5_001 })).state).toBe("OPEN");
  });

  it("counts Retry-After as unavailable. A 2xx resets that clock, and leaves the wait", () => {
    const throttled = after(CLOSED_CIRCUIT, { ...THROTTLED, retryAfterMs: 9_000 });
    expect(throttled).toMatchObject({ state: "CLOSED", holdUntil: 9_000, unavailableSince: 0 });
    const { holdUntil, unavailableSince } = after(throttled, { outcome: "SUCCEEDED" });
    expect([holdUntil, unavailableSince]).toEqual([9_000, undefined]);
  });

  it("does not wait an hour longer after the clock is set back by an hour", () => {
    const throttled = after(CLOSED_CIRCUIT, { ...THROTTLED, now: 3_600_000 });
    expect(withoutStaleWaits(throttled, 3_590_000).holdUntil).toBe(3_601_000);
    expect(withoutStaleWaits(throttled, 0).holdUntil).toBeUndefined();
    expect(after(throttled, THROTTLED).holdUntil).toBe(2_000);
  });

  it("doubles short pauses in a row, once for all the requests that were in flight", () => {
    let circuit = CLOSED_CIRCUIT;
    const pauses = times(11).map(() => {
      const now = circuit.holdUntil ?? 0;
      circuit = after(circuit, { ...THROTTLED, now }, { ...THROTTLED, now });
      return (circuit.holdUntil! - now) / 1_000;
    });
    expect(pauses).toEqual([1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300]);
    const now = circuit.holdUntil!;
    expect(after(circuit, { outcome: "SUCCEEDED", now }, { ...THROTTLED, now }).holdUntil).toBe(now + 1_000);
  });
});
