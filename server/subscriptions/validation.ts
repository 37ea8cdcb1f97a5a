import { allowedFieldsOf } from "#core/filter/field.ts";
import { type Filter } from "#core/filter/tree.ts";
import { checkSigningSecret } from "#core/subscriptions/signing-secret.ts";
import {
  DEFAULT_RETRY_DELAYS_MS,
  type PullDestination,
  type RetryPolicy,
  type SubscriptionSpec,
} from "#core/subscriptions/subscription.ts";
import { type ViolationCollector } from "#core/violations.ts";
import {
  type Pull,
  type RetryPolicy as RetryMessage,
  type Subscription,
} from "#gen/weir/v1/subscription_pb.ts";
import { type DurationRange, readDuration } from "../rpc/durations.ts";
import { readFilter } from "../rpc/filter.ts";
import { checkTenantLimits } from "./tenant-limits.ts";
import { checkWith, type Owner, type PlainWebhook, readWebhook } from "./webhook-validation.ts";

export const LEASE_RANGE: DurationRange = { min: 1_000, max: 3_600_000 };
export const RETRY_DELAY_RANGE: DurationRange = { min: 0, max: 24 * 3_600_000 };
const MAX_DESCRIPTION_BYTES = 1_024;
const MAX_RETRIES = 100;

type Invalid = (field: string, description: string) => void;

/** A checked subscription. */
export interface ReadSubscription {
  readonly spec: SubscriptionSpec;
  /** Its destination with the credentials, unless it is a pull subscription. */
  readonly webhook: PlainWebhook | undefined;
}

/**
 * Checks a subscription message and fills in the defaults. The result is meaningful only if no violation was added.
 *
 * @param before the subscription before an update. Its filter stays valid, even if it would be rejected as a new one.
 */
export function readSubscription(
  message: Subscription,
  owner: Owner,
  violations: ViolationCollector,
  before?: { readonly filter: string; readonly webhook: PlainWebhook | undefined },
): ReadSubscription {
  const invalid: Invalid = (field, description) =>
    violations.add(`subscription.${field}`, "INVALID_REQUEST", description);
  const { description, filter, ordered, retry, destination } = message;
  if (
    Buffer.byteLength(description) > MAX_DESCRIPTION_BYTES ||
    description.includes("\0") ||
    !description.isWellFormed()
  )
    invalid("description", `Must be text of at most ${MAX_DESCRIPTION_BYTES} bytes.`);
  if (filter !== before?.filter) checkFilter(filter, owner.tenant, violations);
  if (destination.case === undefined) invalid("destination", 'Set either "webhook" or "pull".');
  const common = { description, filter, ordered, retry: readRetry(retry, invalid, violations) };
  const webhook =
    destination.case === "webhook"
      ? readWebhook(destination.value, owner, violations, before?.webhook)
      : undefined;
  const spec = {
    ...common,
    destination: webhook?.destination ?? readPull(destination.value as Pull | undefined, violations),
  };
  if (owner.tenant !== undefined) checkTenantLimits(spec, checkWith(violations, "subscription"));
  return { spec, webhook };
}

/** Checks the `secret` field of a request, which may be empty. */
export function checkSecret(
  secret: string,
  { destination }: Pick<SubscriptionSpec, "destination">,
  violations: ViolationCollector,
): void {
  if (secret === "") return;
  const isHmac = destination.kind === "webhook" && destination.signature === "hmac";
  const problem = isHmac
    ? checkSigningSecret(secret)
    : "Only a webhook that is signed with HMAC has a secret.";
  if (problem !== undefined) violations.add("secret", "INVALID_REQUEST", problem);
}

function checkFilter(text: string, tenant: string | undefined, violations: ViolationCollector): void {
  const field = "subscription.filter";
  const parsed = readFilter(text, allowedFieldsOf(tenant));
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

function readPull(message: Pull | undefined, violations: ViolationCollector): PullDestination {
  const leaseMs = readDuration(message?.lease, "subscription.pull.lease", LEASE_RANGE, violations) ?? 30_000;
  return { kind: "pull", leaseMs, coalesce: message?.coalesce ?? false };
}
