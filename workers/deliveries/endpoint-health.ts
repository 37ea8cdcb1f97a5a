import {
  type Circuit,
  type CircuitSettings,
  CLOSED_CIRCUIT,
  nextCircuit,
  withoutStaleWaits,
} from "#core/deliveries/circuit.ts";
import { type Attempt, describeFailure } from "#core/deliveries/delivery.ts";
import { isOwnEvent } from "#core/own-events.ts";
import { type DueDelivery } from "#postgres/deliveries/gate.ts";

export interface HealthSettings extends CircuitSettings {
  /** How long an endpoint may be unavailable before its subscription is disabled. */
  readonly disableAfterMs: number;
}

/** A delivery, as it was before its attempt. */
interface ObservedDelivery extends Pick<DueDelivery, "position" | "state"> {
  readonly stored: { readonly principal: string };
}

/** What a webhook's responses say about its endpoint. */
export interface EndpointHealth {
  readonly circuit: Circuit;
  /** The last failed attempt, in words. */
  readonly failure: string | undefined;
  /** Why the subscription must be disabled, if it must. */
  readonly disable: string | undefined;
  observe(delivery: ObservedDelivery, attempt: Attempt, retryAfterMs: number | undefined): void;
}

/** @param clock returns milliseconds since 1970. */
export function createEndpointHealth(
  stored: Circuit | null,
  settings: HealthSettings,
  clock: () => number = Date.now,
): EndpointHealth {
  let circuit = stored ?? CLOSED_CIRCUIT;
  const health = {
    get circuit() {
      return withoutStaleWaits(circuit, clock());
    },
    failure: undefined as string | undefined,
    disable: undefined as string | undefined,
    observe(delivery: ObservedDelivery, attempt: Attempt, retryAfterMs?: number): void {
      const { outcome, probe, httpStatus } = attempt;
      // Weir could not build the request, so the endpoint never saw it.
      if (outcome === "REJECTED" && httpStatus === undefined) return;
      const now = clock();
      const input = {
        outcome,
        probe,
        position: Number(delivery.position),
        isFirst: delivery.state === "PENDING",
        retryAfterMs,
        // An opened circuit is an event. If delivering it could open another circuit, the two could feed each other.
        mayOpen: !isOwnEvent(delivery.stored),
      };
      circuit = nextCircuit(circuit, input, settings, now);
      if (outcome === "SUCCEEDED") return;
      health.failure = describeFailure(attempt);
      const since = circuit.unavailableSince;
      if (outcome === "GONE") health.disable = "The endpoint returned 410 Gone.";
      else if (since !== undefined && now - since >= settings.disableAfterMs)
        health.disable = `The endpoint has been unavailable since ${new Date(since).toISOString()}. Last failure: ${health.failure}`;
    },
  };
  return health;
}
