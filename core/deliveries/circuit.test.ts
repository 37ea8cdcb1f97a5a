import { describe, expect, it } from "vitest";

import { type Circuit, type CircuitInput, CLOSED_CIRCUIT, nextCircuit } from "./circuit.ts";

const SETTINGS = { probeDelayMs: 30_000, maxProbeDelayMs: 300_000 };

function after(circuit: Circuit, ...inputs: Partial<CircuitInput>[]): Circuit {
  const defaults = { delivery: "1", outcome: "RETRYABLE", probe: false, mayOpen: true } as const;
  return inputs.reduce<Circuit>(
    (current, input) => nextCircuit(current, { ...defaults, ...input }, SETTINGS, 0),
    circuit,
  );
}

const FIVE_FAILURES = [{}, {}, {}, {}, { delivery: "2" }];
const OPEN = after(CLOSED_CIRCUIT, ...FIVE_FAILURES);
const SUCCESSFUL_PROBE = { outcome: "SUCCEEDED", probe: true } as const;

describe("a circuit", () => {
  it("opens after five consecutive failures of at least two deliveries", () => {
    expect(after(CLOSED_CIRCUIT, ...FIVE_FAILURES.slice(1)).state).toBe("CLOSED");
    expect(OPEN).toMatchObject({ state: "OPEN", holdUntil: 30_000, unavailableSince: 0 });
  });

  it("is not opened by one bad event, by failures between successes, or by Weir's own events", () => {
    expect(after(CLOSED_CIRCUIT, ...Array(20).fill({})).state).toBe("CLOSED");
    expect(after(CLOSED_CIRCUIT, {}, { outcome: "SUCCEEDED" }, ...FIVE_FAILURES.slice(1)).state).toBe(
      "CLOSED",
    );
    expect(after(CLOSED_CIRCUIT, ...FIVE_FAILURES.map((input) => ({ ...input, mayOpen: false }))).state).toBe(
      "CLOSED",
    );
  });

  it("doubles the wait after each failed probe, up to the limit", () => {
    const waits = [1, 2, 3, 4, 5].map(
      (probes) => after(OPEN, ...Array(probes).fill({ probe: true })).holdUntil,
    );
    expect(waits).toEqual([60_000, 120_000, 240_000, 300_000, 300_000]);
  });

  it("closes after two successful probes in a row", () => {
    expect(after(OPEN, SUCCESSFUL_PROBE).state).toBe("HALF_OPEN");
    expect(after(OPEN, SUCCESSFUL_PROBE, { probe: true }, SUCCESSFUL_PROBE).state).toBe("HALF_OPEN");
    expect(after(OPEN, SUCCESSFUL_PROBE, SUCCESSFUL_PROBE).state).toBe("CLOSED");
  });

  it("counts Retry-After as unavailable, and any 2xx resets that clock", () => {
    const throttled = after(CLOSED_CIRCUIT, { outcome: "THROTTLED", pauseMs: 9_000 });
    expect(throttled).toMatchObject({ state: "CLOSED", holdUntil: 9_000, unavailableSince: 0 });
    for (const circuit of [throttled, OPEN]) {
      const { state, holdUntil, unavailableSince } = after(circuit, { outcome: "SUCCEEDED" });
      expect([state, holdUntil, unavailableSince]).toEqual([circuit.state, circuit.holdUntil, undefined]);
    }
  });
});
