import { type AttemptOutcome, type DeliveryState } from "#core/deliveries/delivery.ts";

import { type Instruments, SECONDS, type Unlabelled } from "./instrument.ts";

interface BySubscriptionState {
  readonly state: "active" | "paused" | "disabled";
}

const BY_SUBSCRIPTION_STATE = { state: ["active", "paused", "disabled"] } as const;

interface BySubscription {
  readonly subscription: string;
}

const BY_SUBSCRIPTION = { subscription: "the id of one of the operator's subscriptions" } as const;

/** How many subscriptions have gauges of their own, and where the counts of each stop. */
export const SUBSCRIPTION_GAUGE_LIMITS = { subscriptions: 200, backlog: 10_000, late: 1_000 } as const;

export interface DeliveryCounters {
  "weir.deliveries.finished": { readonly state: Exclude<DeliveryState, "PENDING" | "RETRYING"> };
  "weir.deliveries.notices.dropped": { readonly kind: "changes" | "event" };
}

export interface DeliveryHistograms {
  "weir.webhook.duration": { readonly outcome: AttemptOutcome };
}

export interface DeliveryGauges {
  "weir.subscriptions": BySubscriptionState;
  "weir.subscriptions.open_circuits": BySubscriptionState;
  "weir.deliveries.backlog": BySubscriptionState;
  "weir.deliveries.oldest.age": BySubscriptionState;
  "weir.deliveries.failed": BySubscriptionState;
  "weir.deliveries.workers": Unlabelled;
  "weir.tenants.subscribed": Unlabelled;
  "weir.deliveries.misconfigured_workers": { readonly cause: "secret_keys" | "clock" };
  "weir.subscription.backlog": BySubscription;
  "weir.subscription.late": BySubscription;
  "weir.subscription.oldest_age_seconds": BySubscription;
  "weir.subscription.silent": BySubscription;
  "weir.subscription.overdue": BySubscription;
  "weir.webhook.slots": { readonly lane: "fast" | "slow" };
}

export const DELIVERY_COUNTERS: Instruments<DeliveryCounters> = {
  "weir.deliveries.finished": {
    unit: "{delivery}",
    help: "Webhook and pull deliveries that finished, by state. Each is counted by the worker that publishes it to the delivery topics, so the count waits for Kafka unless the delivery topics are off.",
    labels: { state: ["DELIVERED", "FAILED", "CANCELLED", "COALESCED"] },
  },
  "weir.deliveries.notices.dropped": {
    unit: "{notice}",
    help: "Notices that were dropped unpublished after WEIR_TOPIC_DELIVERY_MAX_DELAY. changes: a batch of records for the delivery topics; event: a weir.subscription event.",
    labels: { kind: ["changes", "event"] },
  },
};

export const DELIVERY_HISTOGRAMS: Instruments<DeliveryHistograms, { readonly buckets: readonly number[] }> = {
  "weir.webhook.duration": {
    unit: "s",
    help: "The duration of each webhook request, by outcome.",
    labels: { outcome: ["SUCCEEDED", "RETRYABLE", "REJECTED", "THROTTLED", "GONE"] },
    buckets: SECONDS,
  },
};

export const DELIVERY_GAUGES: Instruments<DeliveryGauges> = {
  "weir.subscriptions": {
    unit: "{subscription}",
    help: "The operator's own subscriptions, by state. The next four gauges leave out tenants' subscriptions too. Every server reports the same totals for this gauge and the next twelve, so aggregate them with max.",
    labels: BY_SUBSCRIPTION_STATE,
  },
  "weir.subscriptions.open_circuits": {
    unit: "{subscription}",
    help: "Subscriptions whose circuit breaker is open, by the subscription's state.",
    labels: BY_SUBSCRIPTION_STATE,
  },
  "weir.deliveries.backlog": {
    unit: "{delivery}",
    help: "Pending and retrying deliveries that are not scheduled, by their subscription's state. Counting stops at 1,000,000.",
    labels: BY_SUBSCRIPTION_STATE,
  },
  "weir.deliveries.oldest.age": {
    unit: "s",
    help: "How long the oldest delivery has been in the backlog, by its subscription's state; 0 if there is none.",
    labels: BY_SUBSCRIPTION_STATE,
  },
  "weir.deliveries.failed": {
    unit: "{delivery}",
    help: "Deliveries that failed in the last 24 hours and have not been retried, by their subscription's state. Counting stops at 1,000,000.",
    labels: BY_SUBSCRIPTION_STATE,
  },
  "weir.deliveries.workers": {
    unit: "{worker}",
    help: "Live workers that have the deliver role. Alert if it is 0 while subscriptions exist.",
    labels: {},
  },
  "weir.tenants.subscribed": {
    unit: "{tenant}",
    help: "1 if any tenant has a subscription, otherwise 0.",
    labels: {},
  },
  "weir.deliveries.misconfigured_workers": {
    unit: "{worker}",
    help: "Live workers with the deliver role that are misconfigured. secret_keys: WEIR_SECRET_KEYS lacks a key that a webhook needs; clock: the clock is over 30 s from PostgreSQL's.",
    labels: { cause: ["secret_keys", "clock"] },
  },
  "weir.subscription.backlog": {
    unit: "{delivery}",
    help: `A subscription's pending and retrying deliveries that are not scheduled. Counting stops at ${SUBSCRIPTION_GAUGE_LIMITS.backlog}. At most ${SUBSCRIPTION_GAUGE_LIMITS.subscriptions} subscriptions have this gauge and the next two. Subscriptions with a backlog come first: active subscriptions before others, and then the oldest backlog.`,
    labels: BY_SUBSCRIPTION,
  },
  "weir.subscription.late": {
    unit: "{delivery}",
    help: `A subscription's deliveries that are still unfinished after its late_after; 0 unless it is active. Counting stops at ${SUBSCRIPTION_GAUGE_LIMITS.late}.`,
    labels: BY_SUBSCRIPTION,
  },
  "weir.subscription.oldest_age_seconds": {
    unit: "s",
    help: "How long a subscription's oldest delivery has been in the backlog; 0 if there is none.",
    labels: BY_SUBSCRIPTION,
  },
  "weir.subscription.silent": {
    unit: "{subscription}",
    help: `1 if no event has come within a subscription's expect_every, otherwise 0. Only subscriptions that expect events have this gauge and the next: at most ${SUBSCRIPTION_GAUGE_LIMITS.subscriptions}, starting with the subscriptions that have a warning.`,
    labels: BY_SUBSCRIPTION,
  },
  "weir.subscription.overdue": {
    unit: "{delivery}",
    help: `A subscription's events that have no follow-up after their deadline; 0 unless it is active. The backlog gauges do not count these events. Counting stops at ${SUBSCRIPTION_GAUGE_LIMITS.late}.`,
    labels: BY_SUBSCRIPTION,
  },
  "weir.webhook.slots": {
    unit: "{request}",
    help: "Webhook requests that this worker has in flight, by lane. A request counts once for each 256 KiB of payload.",
    labels: { lane: ["fast", "slow"] },
  },
};
