import { type Filter } from "#core/filter/tree.ts";
import {
  DEFAULT_RETRY_DELAYS_MS,
  type PullDestination,
  type RetryPolicy,
  type SubscriptionSpec,
  type WebhookDestination,
} from "#core/subscriptions/subscription.ts";
import { type ViolationCollector } from "#core/violations.ts";
import {
  type Pull,
  type RetryPolicy as RetryMessage,
  Signature,
  type Subscription,
  type Webhook,
  WebhookFormat,
} from "#gen/weir/v1/subscription_pb.ts";
import { type AddressPolicy } from "#webhooks/address-policy.ts";
import { checkCustomHeader } from "#webhooks/custom-headers.ts";
import { type DurationRange, readDuration } from "../rpc/durations.ts";
import { readFilter } from "../rpc/filter.ts";

export const LEASE_RANGE: DurationRange = { min: 1_000, max: 3_600_000 };
export const RETRY_DELAY_RANGE: DurationRange = { min: 0, max: 24 * 3_600_000 };
const TIMEOUT_RANGE: DurationRange = { min: 100, max: 60_000 };
const MAX_DESCRIPTION_BYTES = 1_024;
const MAX_HEADERS = 20;
const MAX_RETRIES = 100;

const FORMATS: Readonly<Partial<Record<number, WebhookDestination["format"]>>> = {
  [WebhookFormat.UNSPECIFIED]: "structured",
  [WebhookFormat.STRUCTURED]: "structured",
  [WebhookFormat.BINARY]: "binary",
  [WebhookFormat.THIN]: "thin",
};
const SIGNATURES: Readonly<Partial<Record<number, WebhookDestination["signature"]>>> = {
  [Signature.UNSPECIFIED]: "hmac",
  [Signature.HMAC]: "hmac",
  [Signature.ED25519]: "ed25519",
};

type Invalid = (field: string, description: string) => void;

/**
 * Checks a subscription message and fills in the defaults. The result is meaningful only if no violation was added.
 *
 * @param storedFilter the filter before an update. It stays valid, even if it would be rejected as a new filter.
 */
export function readSpec(
  message: Subscription,
  policy: AddressPolicy,
  violations: ViolationCollector,
  storedFilter?: string,
): SubscriptionSpec {
  const invalid: Invalid = (field, description) =>
    violations.add(`subscription.${field}`, "INVALID_REQUEST", description);
  const { description, filter, ordered, retry, destination } = message;
  if (
    Buffer.byteLength(description) > MAX_DESCRIPTION_BYTES ||
    description.includes("\0") ||
    !description.isWellFormed()
  )
    invalid("description", `Must be text of at most ${MAX_DESCRIPTION_BYTES} bytes.`);
  if (filter !== storedFilter) checkFilter(filter, violations);
  if (destination.case === undefined) invalid("destination", 'Set either "webhook" or "pull".');
  return {
    description,
    filter,
    ordered,
    retry: readRetry(retry, invalid, violations),
    destination:
      destination.case === "webhook"
        ? readWebhook(destination.value, policy, invalid, violations)
        : readPull(destination.value, violations),
  };
}

function checkFilter(text: string, violations: ViolationCollector): void {
  const field = "subscription.filter";
  const parsed = readFilter(text);
  if (!parsed.ok)
    for (const { reason, description, metadata } of parsed.violations)
      violations.add(field, reason, description, metadata);
  else if (parsed.value.filter !== undefined && hasRelativeTime(parsed.value.filter))
    violations.add(
      field,
      "INVALID_FILTER",
      'A subscription cannot use a relative time such as "now-1h". Remove it, or give a date.',
    );
}

function hasRelativeTime(filter: Filter): boolean {
  if (filter.kind === "and" || filter.kind === "or") return filter.of.some(hasRelativeTime);
  if (filter.kind === "not") return hasRelativeTime(filter.of);
  return filter.kind === "compare" && filter.value.kind === "now";
}

function readRetry(
  message: RetryMessage | undefined,
  invalid: Invalid,
  violations: ViolationCollector,
): RetryPolicy {
  const { delays = [], retryStatuses = [], retryAllStatuses = false } = message ?? {};
  if (delays.length > MAX_RETRIES) invalid("retry.delays", `At most ${MAX_RETRIES} delays are allowed.`);
  const delaysMs = delays.map((delay, index) =>
    readDuration(delay, `subscription.retry.delays[${index}]`, RETRY_DELAY_RANGE, violations)!,
  );
  for (const [index, status] of retryStatuses.entries()) {
    if (status < 400 || status > 499 || status === 410)
      invalid(
        `retry.retry_statuses[${index}]`,
        "Must be a 4xx status other than 410. 3xx and 5xx are always retried.",
      );
  }
  return {
    delaysMs: delays.length > 0 ? delaysMs : DEFAULT_RETRY_DELAYS_MS,
    statuses: [...new Set(retryStatuses)],
    allStatuses: retryAllStatuses,
  };
}

function readWebhook(
  message: Webhook,
  policy: AddressPolicy,
  invalid: Invalid,
  violations: ViolationCollector,
): WebhookDestination {
  const { url, headers, maxInFlight, maxPerSecond, handshake } = message;
  const urlProblem = policy.checkUrl(url);
  if (urlProblem !== undefined) invalid("webhook.url", urlProblem);

  const headerNames = Object.keys(headers);
  if (headerNames.length > MAX_HEADERS)
    invalid("webhook.headers", `At most ${MAX_HEADERS} headers are allowed.`);
  if (new Set(headerNames.map((name) => name.toLowerCase())).size < headerNames.length)
    invalid("webhook.headers", "Two header names differ only in case. Keep one.");
  for (const [name, value] of Object.entries(headers)) {
    const problem = checkCustomHeader(name, value);
    // A bad name is often a whole header line, with its secret.
    if (problem !== undefined)
      invalid(/^[\w-]{1,40}$/.test(name) ? `webhook.headers.${name}` : "webhook.headers", problem);
  }

  const [format, signature] = [FORMATS[message.format], SIGNATURES[message.signature]];
  if (format === undefined) invalid("webhook.format", "Must be structured, binary or thin.");
  if (signature === undefined) invalid("webhook.signature", "Must be HMAC or Ed25519.");
  if (maxInFlight < 0 || maxInFlight > 1_000)
    invalid("webhook.max_in_flight", "Must be from 1 to 1,000, or 0 for 50.");
  if (maxPerSecond < 0 || maxPerSecond > 100_000)
    invalid("webhook.max_per_second", "Must be from 1 to 100,000, or 0 for no limit.");
  return {
    kind: "webhook",
    url,
    headerNames,
    format: format ?? "structured",
    signature: signature ?? "hmac",
    timeoutMs:
      readDuration(message.timeout, "subscription.webhook.timeout", TIMEOUT_RANGE, violations) ?? 15_000,
    maxInFlight: maxInFlight || 50,
    maxPerSecond: maxPerSecond || undefined,
    handshake,
  };
}

function readPull(message: Pull | undefined, violations: ViolationCollector): PullDestination {
  const leaseMs = readDuration(message?.lease, "subscription.pull.lease", LEASE_RANGE, violations) ?? 30_000;
  return { kind: "pull", leaseMs, coalesce: message?.coalesce ?? false };
}
