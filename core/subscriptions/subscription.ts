/** What a user chooses about a subscription, with every default filled in. It holds no secret. */
export interface SubscriptionSpec {
  readonly description: string;
  /** Filter text without relative times; "" matches every event. */
  readonly filter: string;
  readonly ordered: boolean;
  readonly retry: RetryPolicy;
  readonly destination: WebhookDestination | PullDestination;
}

export interface RetryPolicy {
  /** One delay for each retry. */
  readonly delaysMs: readonly number[];
  /** 4xx statuses that are retried instead of failing the delivery. */
  readonly statuses: readonly number[];
  /** Every 4xx status but 410 is retried. */
  readonly allStatuses?: boolean | undefined;
}

export interface WebhookDestination {
  readonly kind: "webhook";
  readonly url: string;
  /** The values are among the subscription's encrypted secrets. */
  readonly headerNames: readonly string[];
  readonly format: "structured" | "binary" | "thin";
  readonly signature: "hmac" | "ed25519";
  /** The current Ed25519 verification key. */
  readonly publicKey?: string | undefined;
  readonly timeoutMs: number;
  readonly maxInFlight: number;
  readonly maxPerSecond?: number | undefined;
  readonly handshake: boolean;
  /** The rate that the endpoint granted in the handshake. */
  readonly allowedPerMinute?: number | undefined;
}

export interface PullDestination {
  readonly kind: "pull";
  readonly leaseMs: number;
  readonly coalesce: boolean;
}

export type SubscriptionState = "ACTIVE" | "PAUSED" | "DISABLED";

/** A stored subscription. */
export interface Subscription extends SubscriptionSpec {
  /** The primary key. Unlike `id`, it is never reused, so a recreated subscription inherits nothing. */
  readonly key: number;
  /** The last segment of the resource name. */
  readonly id: string;
  /** A random UUID that makes this subscription's webhook ids unique across installations. */
  readonly uid: string;
  /** Incremented by every change. */
  readonly revision: number;
  readonly state: SubscriptionState;
  /** A webhook's signing keys and header values, encrypted. */
  readonly secrets: Uint8Array | null;
}

const [SECOND, MINUTE, HOUR] = [1_000, 60_000, 3_600_000];

/** 17 retries over about five days. */
export const DEFAULT_RETRY_DELAYS_MS: readonly number[] = [
  5 * SECOND,
  5 * MINUTE,
  30 * MINUTE,
  2 * HOUR,
  5 * HOUR,
  ...Array.from({ length: 12 }, () => 10 * HOUR),
];

/** The type prefix of the events that Weir publishes about subscriptions. */
export const SUBSCRIPTION_EVENT_PREFIX = "weir.subscription.";
