import { type Scheme } from "../signatures/scheme.ts";
import { DAY_MS, HOUR_MS, MINUTE_MS, SECOND_MS } from "../time-units.ts";

/** What a user chooses about a subscription, with every default filled in. It holds no secret. */
export interface SubscriptionSpec {
  readonly description: string;
  /** Filter text without relative times; "" matches every event. */
  readonly filter: string;
  readonly ordered: boolean;
  readonly retry: RetryPolicy;
  /** A new delivery is due this long after its event was accepted or recorded. Default 0. */
  readonly delayMs?: number;
  /** A delivery that stays unfinished for this long is late. Null or absent means {@link DEFAULT_LATE_AFTER_MS}. */
  readonly lateAfterMs?: number | null;
  /** A matching event should come at least this often. Null or absent if none is expected. */
  readonly expectEveryMs?: number | null;
  /** Each delivery that fails publishes a `weir.subscription.event_failed` event. Default false. */
  readonly failureEvents?: boolean;
  readonly destination: Destination;
}

export interface RetryPolicy {
  /** The delay before each retry. If `maxAttempts` allows more retries, the last delay repeats. */
  readonly delaysMs: readonly number[];
  /** Default: one more than the number of delays. */
  readonly maxAttempts?: number | undefined;
  /** 4xx statuses that are retried instead of failing the delivery. */
  readonly statuses: readonly number[];
  /** Every 4xx status but 410 is retried. */
  readonly allStatuses?: boolean | undefined;
  /** A delivery that is older than this is not attempted, and fails. */
  readonly maxAgeMs?: number | undefined;
}

/** The part of a retry policy that says how often and when a delivery is retried. */
export type RetrySchedule = Pick<RetryPolicy, "delaysMs" | "maxAttempts">;

/** How many retries a schedule allows after the first attempt. */
export function maxRetries({ delaysMs, maxAttempts }: RetrySchedule): number {
  return maxAttempts === undefined ? delaysMs.length : maxAttempts - 1;
}

const ALL_4XX: readonly number[] = Array.from({ length: 100 }, (_, index) => 400 + index);

/** The 4xx statuses that a policy retries. */
export function retriedStatuses({ statuses, allStatuses }: Omit<RetryPolicy, "delaysMs">): readonly number[] {
  return allStatuses ? ALL_4XX : statuses;
}

export type Destination = PushDestination | PullDestination | FollowUpDestination | NoDestination;

/** A destination that Weir sends to. Each kind has a folder in lib/destinations/. */
export type PushDestination = WebhookDestination | SqsDestination;

export const PUSH_KINDS = ["webhook", "sqs"] as const;

export type PushKind = (typeof PUSH_KINDS)[number];

/** Whether Weir sends the deliveries. */
export function isPush<T extends Pick<Destination, "kind">>(
  destination: T,
): destination is Extract<T, { readonly kind: PushKind }> {
  return (PUSH_KINDS as readonly string[]).includes(destination.kind);
}

/** The kinds of a subscription that only expects events. In the API, it has no destination. */
export const EXPECTATION_KINDS = ["follow-up", "none"] as const;

/** Whether a subscription only expects events, so that nobody receives its deliveries. */
export function isExpectation<T extends Pick<Destination, "kind">>(
  destination: T,
): destination is Extract<T, { readonly kind: (typeof EXPECTATION_KINDS)[number] }> {
  return (EXPECTATION_KINDS as readonly string[]).includes(destination.kind);
}

/** What every kind of {@link PushDestination} has. Code outside its folder, SQL included, needs no more. */
export interface PushSettings {
  readonly kind: PushKind;
  /** Only the origin if the URL is secret. */
  readonly url: string;
  /** Set if the URL is among the subscription's encrypted secrets. It is random, and changes with the URL. */
  readonly secretUrlId?: string | undefined;
  readonly timeoutMs: number;
  readonly maxInFlight: number;
  readonly maxPerSecond?: number | undefined;
  /** The rate that the receiver granted. */
  readonly allowedPerMinute?: number | undefined;
  /** The credentials that were erased because an origin changed. Never empty. While it is set, nothing is sent. */
  readonly missingCredentials?: readonly string[] | undefined;
}

/** The values of WebhookFormat in proto/weir/v1/subscription.proto, in its order from 1. */
export const WEBHOOK_FORMATS = ["structured", "binary", "thin", "json", "template"] as const;

export interface WebhookDestination extends PushSettings {
  readonly kind: "webhook";
  /** The values are among the subscription's encrypted secrets. */
  readonly headerNames: readonly string[];
  readonly format: (typeof WEBHOOK_FORMATS)[number];
  /** Set if the format is "template". */
  readonly template?: string | undefined;
  readonly signature: "hmac" | "ed25519";
  /** The current Ed25519 verification key. */
  readonly publicKey?: string | undefined;
  readonly handshake: boolean;
  readonly oauth?: WebhookOAuth | undefined;
  readonly tls?: WebhookTls | undefined;
  readonly extraSignature?: ExtraSignature | undefined;
  /** Text with placeholders, by the header's name. Never empty. */
  readonly eventHeaders?: Readonly<Record<string, string>> | undefined;
  readonly userAgent?: string | undefined;
  /** The settings that came from the defaults for tenants' webhooks and have not changed, by their names in the API. */
  readonly defaultedFields?: readonly string[] | undefined;
}

/** A second signature, in another sender's format. */
export interface ExtraSignature {
  readonly scheme: Scheme;
  /** Its own secret is among the subscription's encrypted secrets. Otherwise it uses the signing secret. */
  readonly hasSecret: boolean;
}

/** The client secret is among the subscription's encrypted secrets. */
export interface WebhookOAuth {
  readonly tokenUrl: string;
  readonly clientId: string;
  readonly scope: string;
  readonly audience?: string | undefined;
  readonly resource?: string | undefined;
}

/** Certificates in PEM. The client's key is among the subscription's encrypted secrets. */
export interface WebhookTls {
  readonly ca?: string | undefined;
  readonly clientCertificate?: string | undefined;
}

/** `url` is the queue's. The secret of the access key is among the subscription's encrypted secrets. */
export interface SqsDestination extends PushSettings {
  readonly kind: "sqs";
  readonly region: string;
  readonly accessKeyId: string;
}

export interface PullDestination {
  readonly kind: "pull";
  readonly leaseMs: number;
  readonly coalesce: boolean;
  /** The most leases per second, across all consumers. Like the other limits, it is absent if there is none. */
  readonly maxPerSecond?: number;
  /** The most deliveries that are leased at once. */
  readonly maxInFlight?: number;
  /** The field whose values divide the deliveries into groups that take turns. Never set with `coalesce`. */
  readonly fairBy?: string;
  /** The most deliveries of one group that are leased at once. Set only with `fairBy`. */
  readonly maxInFlightPerGroup?: number;
}

/**
 * Weir takes the deliveries itself, and finishes each once its event has a follow-up. The subscription's delay is the time that
 * the follow-up may take, so a delivery is due at its deadline.
 */
export interface FollowUpDestination {
  readonly kind: "follow-up";
  /** The filter that a follow-up matches. */
  readonly filter: string;
  /** Text that `parseMatch` accepts. */
  readonly match: string;
}

/** The subscription has no deliveries, and only watches for silence. */
export interface NoDestination {
  readonly kind: "none";
}

export type SubscriptionState = "ACTIVE" | "PAUSED" | "DISABLED";

/** A stored subscription. */
export interface Subscription extends SubscriptionSpec {
  /** The primary key. Unlike `id`, it is never reused, so a recreated subscription inherits nothing. */
  readonly key: number;
  /** The last segment of the resource name. A tenant's subscription has `TENANT/` before it. */
  readonly id: string;
  /** Null for the operator's own. */
  readonly tenant: string | null;
  /** A random UUID that makes this subscription's webhook ids unique across installations. */
  readonly uid: string;
  /** Incremented by every change. */
  readonly revision: number;
  readonly state: SubscriptionState;
  /** The signing keys and credentials of a push destination, encrypted. */
  readonly secrets: Uint8Array | null;
}

/** A subscription whose deliveries Weir sends. */
export interface PushSubscription extends Subscription {
  readonly destination: PushDestination;
}

/** Whether two versions of a destination have the same URL, secret or not. */
export function isSameUrl(a: PushSettings, b: PushSettings): boolean {
  return a.url === b.url && a.secretUrlId === b.secretUrlId;
}

/** The longest delay of a subscription, and the longest postponement of a delivery. */
export const MAX_DELAY_MS: number = 90 * DAY_MS;

/** How long a delivery may stay unfinished before it is late, unless its subscription sets another time. */
export const DEFAULT_LATE_AFTER_MS: number = 15 * MINUTE_MS;

/** 17 retries over about five days. */
export const DEFAULT_RETRY_DELAYS_MS: readonly number[] = [
  5 * SECOND_MS,
  5 * MINUTE_MS,
  30 * MINUTE_MS,
  2 * HOUR_MS,
  5 * HOUR_MS,
  ...Array.from({ length: 12 }, () => 10 * HOUR_MS),
];

/** The type prefix of the events that Weir publishes about subscriptions. */
export const SUBSCRIPTION_EVENT_PREFIX = "weir.subscription.";
