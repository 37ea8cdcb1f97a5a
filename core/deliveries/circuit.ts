import { type AttemptOutcome } from "./delivery.ts";

export type CircuitState = "CLOSED" | "OPEN" | "HALF_OPEN";

/** A webhook's circuit breaker. It is stored, so another worker can take over. Times are milliseconds since 1970. */
export interface Circuit {
  readonly state: CircuitState;
  /** Consecutive retryable failures while closed. */
  readonly failures: number;
  /** The ids of up to two deliveries among those failures. One bad event alone must not open the circuit. */
  readonly failedDeliveries: readonly string[];
  /** Failed probes since the circuit opened. */
  readonly failedProbes: number;
  /** Nothing is sent before this time: the next probe, or the end of a Retry-After. */
  readonly holdUntil?: number | undefined;
  /** Since when the circuit has been open, or every response has been Retry-After. */
  readonly unavailableSince?: number | undefined;
}

export const CLOSED_CIRCUIT: Circuit = {
  state: "CLOSED",
  failures: 0,
  failedDeliveries: [],
  failedProbes: 0,
};

export interface CircuitSettings {
  /** The wait before the first probe. It doubles after each failed probe, up to `maxProbeDelayMs`. */
  readonly probeDelayMs: number;
  readonly maxProbeDelayMs: number;
}

/** What the circuit needs to know of a finished attempt. */
export interface CircuitInput {
  readonly delivery: string;
  readonly outcome: AttemptOutcome;
  readonly probe: boolean;
  /** The endpoint asked for a pause of all requests, this long. */
  readonly pauseMs?: number | undefined;
  /** Whether a failure may count towards opening the circuit. */
  readonly mayOpen: boolean;
}

const FAILURES_TO_OPEN = 5;

/** Returns the circuit after an attempt that ended at `now`. */
export function nextCircuit(
  circuit: Circuit,
  input: CircuitInput,
  settings: CircuitSettings,
  now: number,
): Circuit {
  const { state, holdUntil } = circuit;
  switch (input.outcome) {
    case "SUCCEEDED":
      if (state === "CLOSED" || (input.probe && state === "HALF_OPEN"))
        return { ...CLOSED_CIRCUIT, holdUntil };
      // A request from before the circuit opened is no evidence that the endpoint has recovered.
      return { ...circuit, state: input.probe ? "HALF_OPEN" : state, unavailableSince: undefined };
    case "THROTTLED": {
      const pauseMs = input.pauseMs ?? (input.probe ? probeDelay(circuit.failedProbes, settings) : undefined);
      return {
        ...circuit,
        holdUntil: pauseMs === undefined ? holdUntil : Math.max(holdUntil ?? 0, now + pauseMs),
        unavailableSince: circuit.unavailableSince ?? now,
      };
    }
    case "RETRYABLE":
      if (input.probe) return open(circuit, circuit.failedProbes + 1, settings, now);
      return state === "CLOSED" && input.mayOpen ? countFailure(circuit, input, settings, now) : circuit;
    case "REJECTED":
      // Each rejected probe fails a delivery for good, so the next one waits like any other probe.
      if (input.probe) return open(circuit, circuit.failedProbes, settings, now);
      return state === "CLOSED" ? { ...CLOSED_CIRCUIT, holdUntil } : circuit;
    case "GONE":
      return circuit;
  }
}

function countFailure(
  circuit: Circuit,
  input: CircuitInput,
  settings: CircuitSettings,
  now: number,
): Circuit {
  const failures = circuit.failures + 1;
  const failedDeliveries = [...new Set([...circuit.failedDeliveries, input.delivery])].slice(0, 2);
  return failures >= FAILURES_TO_OPEN && failedDeliveries.length > 1
    ? open(circuit, 0, settings, now)
    : { ...circuit, failures, failedDeliveries, unavailableSince: undefined };
}

function open(circuit: Circuit, failedProbes: number, settings: CircuitSettings, now: number): Circuit {
  return {
    ...CLOSED_CIRCUIT,
    state: "OPEN",
    failedProbes,
    holdUntil: Math.max(circuit.holdUntil ?? 0, now + probeDelay(failedProbes, settings)),
    unavailableSince: circuit.unavailableSince ?? now,
  };
}

function probeDelay(failedProbes: number, { probeDelayMs, maxProbeDelayMs }: CircuitSettings): number {
  return Math.min(probeDelayMs * 2 ** failedProbes, maxProbeDelayMs);
}
