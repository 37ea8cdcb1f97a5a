import { type AttemptOutcome } from "./delivery.ts";

// A failure can be the fault of the event or of the endpoint, and only other events tell which. So only the first
// attempts of deliveries open the circuit, the probe is the newest delivery that has had no attempt, and any success
// closes the circuit.

/** While a circuit is open, only probes are sent. */
export type CircuitState = "CLOSED" | "OPEN";

/**
 * A webhook's circuit breaker. It is stored as JSON, so that another worker can take over, and its fields must keep their
 * names. Times are milliseconds since 1970.
 */
export interface Circuit {
  readonly state: CircuitState;
  /** The deliveries whose first attempt has failed since the last success. */
  readonly failures: number;
  /** How often the wait between probes has doubled. */
  readonly failedProbes: number;
  /** How often the webhook has been throttled since the last success. */
  readonly pauses?: number | undefined;
  /** Nothing is sent before this time: the next probe, or the end of throttling. */
  readonly holdUntil?: number | undefined;
  /** Before this time, only a delivery that has had no attempt may be a probe. */
  readonly retriesHeldUntil?: number | undefined;
  /** The time of the last attempt that left one of those waits in place. */
  readonly heldAt?: number | undefined;
  /** The queue position of the last probe that succeeded. Deliveries before it count as the backlog that it overtook. */
  readonly probedPosition?: number | undefined;
  /** Since when the circuit has been open, or every response has been Retry-After. */
  readonly unavailableSince?: number | undefined;
}

export const CLOSED_CIRCUIT: Circuit = { state: "CLOSED", failures: 0, failedProbes: 0 };

export interface CircuitSettings {
  /** The wait before the first probe. It doubles after each failed probe, up to `maxProbeDelayMs`. */
  readonly probeDelayMs: number;
  readonly maxProbeDelayMs: number;
}

/** What the circuit needs to know of a finished attempt. */
export interface CircuitInput {
  readonly outcome: AttemptOutcome;
  readonly probe: boolean;
  /** The delivery's position in the queue. It is negative for the past events of an ordered catch-up. */
  readonly position: number;
  /** The delivery has had no other attempt since it was queued. */
  readonly isFirst: boolean;
  /** For THROTTLED: the wait that the endpoint asked for. */
  readonly retryAfterMs?: number | undefined;
  /** Whether a failure may count towards opening the circuit. */
  readonly mayOpen: boolean;
}

const FAILURES_TO_OPEN = 5;
/**
 * Replaces FAILURES_TO_OPEN for the deliveries that a successful probe has overtaken. The endpoint has just
 * accepted a newer event, so their failures are probably the fault of their own events.
 */
const BACKLOG_FAILURES_TO_OPEN = 1_000;
/**
 * While at most this many deliveries have failed, their events may be at fault and the endpoint healthy. So a
 * failed probe delays only retries, and the next new delivery is sent as a probe without a further wait.
 */
const FEW_FAILURES = 12;
/** The shortest wait when throttled. It doubles each time in a row, because a throttled request uses no attempt. */
const MIN_THROTTLE_MS = 1_000;

/** The clocks of two processes may differ by this much, without one of them having been set back. */
export const MAX_CLOCK_SKEW_MS = 60_000;

/** Ends the waits that began after `now`. The clock has been set back since, and they would last that much too long. */
export function withoutStaleWaits(circuit: Circuit, now: number): Circuit {
  if ((circuit.heldAt ?? 0) <= now + MAX_CLOCK_SKEW_MS) return circuit;
  return { ...circuit, holdUntil: undefined, retriesHeldUntil: undefined, heldAt: undefined };
}

/** Returns the circuit after an attempt that ended at `now`. */
export function nextCircuit(
  circuit: Circuit,
  input: CircuitInput,
  settings: CircuitSettings,
  now: number,
): Circuit {
  const next = afterOutcome(withoutStaleWaits(circuit, now), input, settings, now);
  return (next.holdUntil ?? next.retriesHeldUntil) === undefined ? next : { ...next, heldAt: now };
}

function afterOutcome(
  circuit: Circuit,
  input: CircuitInput,
  settings: CircuitSettings,
  now: number,
): Circuit {
  switch (input.outcome) {
    case "SUCCEEDED":
      return close(circuit, input.probe ? input.position : circuit.probedPosition);
    case "THROTTLED":
      return throttle(circuit, input, settings, now);
    case "RETRYABLE":
      return (input.probe ? afterFailedProbe : afterFailure)(circuit, input, settings, now);
    case "REJECTED":
      // A rejected probe fails its delivery for good. The next probe must wait, or probing would quickly fail the whole backlog.
      if (input.probe) return open(circuit, settings, now);
      return circuit.state === "CLOSED" ? close(circuit, circuit.probedPosition) : circuit;
    case "GONE":
      return circuit;
  }
}

function afterFailure(
  circuit: Circuit,
  input: CircuitInput,
  settings: CircuitSettings,
  now: number,
): Circuit {
  const isCounted = input.isFirst && input.mayOpen;
  const next = { ...circuit, failures: circuit.failures + Number(isCounted) };
  if (circuit.state !== "CLOSED") return next;
  const isBacklog = input.position < (circuit.probedPosition ?? -Infinity);
  return isCounted && next.failures >= (isBacklog ? BACKLOG_FAILURES_TO_OPEN : FAILURES_TO_OPEN)
    ? open(next, settings, now)
    : { ...next, unavailableSince: undefined };
}

function afterFailedProbe(
  circuit: Circuit,
  { isFirst }: CircuitInput,
  settings: CircuitSettings,
  now: number,
): Circuit {
  const next = { ...circuit, failures: circuit.failures + Number(isFirst) };
  const failedProbes = circuit.failedProbes + 1;
  if (next.failures > FEW_FAILURES) return open({ ...next, failedProbes }, settings, now);
  return isFirst
    ? next
    : { ...next, failedProbes, retriesHeldUntil: now + probeDelay(failedProbes, settings) };
}

function throttle(circuit: Circuit, input: CircuitInput, settings: CircuitSettings, now: number): Circuit {
  const { holdUntil = 0, pauses = 0, unavailableSince = now } = circuit;
  // The other requests that were in flight when the throttling began do not count again.
  const isNew = now >= holdUntil;
  const grownMs = isNew ? Math.min(MIN_THROTTLE_MS * 2 ** pauses, settings.maxProbeDelayMs) : 0;
  return {
    ...circuit,
    pauses: pauses + Number(isNew),
    holdUntil: Math.max(holdUntil, now + Math.max(input.retryAfterMs ?? 0, grownMs)),
    unavailableSince,
  };
}

function open(circuit: Circuit, settings: CircuitSettings, now: number): Circuit {
  const { holdUntil = 0, unavailableSince = now } = circuit;
  const nextProbeAt = now + probeDelay(circuit.failedProbes, settings);
  return { ...circuit, state: "OPEN", holdUntil: Math.max(holdUntil, nextProbeAt), unavailableSince };
}

/** A wait that the endpoint asked for goes on, but the wait for a probe ends. */
function close({ state, pauses, holdUntil }: Circuit, probedPosition: number | undefined): Circuit {
  return {
    ...CLOSED_CIRCUIT,
    holdUntil: state === "CLOSED" || pauses ? holdUntil : undefined,
    probedPosition,
  };
}

function probeDelay(failedProbes: number, { probeDelayMs, maxProbeDelayMs }: CircuitSettings): number {
  return Math.min(probeDelayMs * 2 ** failedProbes, maxProbeDelayMs);
}
