import { type Circuit, type CircuitSettings, CLOSED_CIRCUIT, nextCircuit } from "#core/deliveries/circuit.ts";
import { type Attempt } from "#core/deliveries/delivery.ts";
import { SUBSCRIPTION_EVENT_PREFIX } from "#core/subscriptions/subscription.ts";
import { type DueDelivery } from "#postgres/deliveries/due.ts";

export interface HealthSettings extends CircuitSettings {
  /** How long an endpoint may be unavailable before its subscription is disabled. */
  readonly disableAfterMs: number;
}

/** What a webhook's responses say about its endpoint. */
export interface EndpointHealth {
  readonly circuit: Circuit;
  /** The last failed attempt, in words. */
  readonly failure: string | undefined;
  /** Why the subscription must be disabled, if it must. */
  readonly disable: string | undefined;
  observe(delivery: DueDelivery, attempt: Attempt, retryAfterMs: number | undefined): void;
}

/** With these statuses, Retry-After is about the endpoint and not about one event. */
const ENDPOINT_WIDE_STATUSES: ReadonlySet<number | undefined> = new Set([429, 503]);

export function createEndpointHealth(stored: Circuit | null, settings: HealthSettings): EndpointHealth {
  const health = {
    circuit: stored ?? CLOSED_CIRCUIT,
    failure: undefined as string | undefined,
    disable: undefined as string | undefined,
    observe(
      delivery: DueDelivery,
      { outcome, probe, httpStatus, error }: Attempt,
      retryAfterMs?: number,
    ): void {
      const now = Date.now();
      const input = {
        delivery: String(delivery.id),
        outcome,
        probe,
        pauseMs: ENDPOINT_WIDE_STATUSES.has(httpStatus) ? retryAfterMs : undefined,
        // An opened circuit is an event. If delivering it could open another circuit, the two could feed each other.
        mayOpen: !delivery.stored.event.type.startsWith(SUBSCRIPTION_EVENT_PREFIX),
      };
      health.circuit = nextCircuit(health.circuit, input, settings, now);
      if (outcome === "SUCCEEDED") return;
      health.failure = error ?? `The endpoint returned ${httpStatus}.`;
      const since = health.circuit.unavailableSince;
      if (outcome === "GONE") health.disable = "The endpoint returned 410 Gone.";
      else if (since !== undefined && now - since >= settings.disableAfterMs)
        health.disable = `The endpoint has been unavailable since ${new Date(since).toISOString()}. Last failure: ${health.failure}`;
    },
  };
  return health;
}
