import { type AttemptOutcome } from "#core/deliveries/delivery.ts";

import { type Instruments, SECONDS } from "./instrument.ts";

export interface DeliveryHistograms {
  "weir.webhook.duration": { readonly outcome: AttemptOutcome };
}

export interface DeliveryGauges {
  "weir.webhook.slots": { readonly lane: "fast" | "slow" };
}

export const DELIVERY_HISTOGRAMS: Instruments<DeliveryHistograms, { readonly buckets: readonly number[] }> = {
  "weir.webhook.duration": {
    unit: "s",
    help: "The duration of each webhook request, by outcome.",
    labels: { outcome: ["SUCCEEDED", "RETRYABLE", "REJECTED", "THROTTLED", "GONE"] },
    buckets: SECONDS,
  },
};

export const DELIVERY_GAUGES: Instruments<DeliveryGauges> = {
  "weir.webhook.slots": {
    unit: "{request}",
    help: "Webhook requests that this worker has in flight, by lane. A request counts once for each 256 KiB of payload.",
    labels: { lane: ["fast", "slow"] },
  },
};
