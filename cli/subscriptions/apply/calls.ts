import { type DropCount } from "../../../lib/frontend/deliveries/drops.ts";
import { type Subscription, type WeirDeliveryClient } from "../../../sdk/deliveries.ts";
import {
  type DeleteSubscriptionResponse,
  type UpdateSubscriptionResponse,
} from "../../../sdk/gen/weir/v1/subscription_pb.ts";
import { Code, hasCode } from "../../command/failure.ts";
import { withRetries } from "../../command/retry.ts";
import { type Timestamp } from "../../command/time.ts";
import { ENDPOINT_CALL } from "../../deliveries/subcommand.ts";
import { listSubscriptions } from "../list.ts";
import { isTemporary } from "../temporary.ts";
import { maskFor } from "./fields.ts";

// The calls of `export`, `apply` and `weir import`. Each waits at a tenant's rate limit, which a file of twenty subscriptions can reach.

/** A subscription after a creation or update, and the server's warnings about that. */
export interface Outcome {
  readonly after: Subscription;
  readonly warnings: readonly string[];
}

/** An owner's subscriptions, without those of `weir listen`. */
export function listOwned(client: WeirDeliveryClient, parent: string): Promise<Subscription[]> {
  return withinLimit(async () => {
    const query = { parent, includeExpectations: true };
    return (await listSubscriptions(client, query)).items.filter((each) => !isTemporary(each));
  });
}

/** Creates a subscription. The result leaves out the signing secret. */
export async function create(
  { subscriptions }: WeirDeliveryClient,
  wanted: {
    readonly parent: string;
    readonly id: string;
    readonly subscription: Subscription;
    readonly secret?: string;
    readonly disabledReason?: string;
    readonly startTime?: Timestamp | undefined;
  },
  validateOnly = false,
): Promise<Outcome> {
  const { parent, id, subscription, secret = "", disabledReason = "", startTime } = wanted;
  const request = {
    parent,
    subscriptionId: id,
    subscription,
    secret,
    disabledReason,
    startTime,
    validateOnly,
  };
  return toOutcome(await withinLimit(() => subscriptions.createSubscription(request, ENDPOINT_CALL)));
}

/** Returns what {@link update} would make of a subscription. */
export async function validateUpdate(
  { subscriptions }: WeirDeliveryClient,
  subscription: Subscription,
): Promise<Outcome & { readonly changesSecrets: boolean; readonly expired: DropCount }> {
  const request = { subscription, updateMask: { paths: maskFor(subscription) } };
  const response = await withinLimit(() => subscriptions.validateSubscriptionUpdate(request));
  const expired = { count: response.expiredDeliveries, isCapped: response.expiredDeliveriesCapped };
  return { ...toOutcome(response), changesSecrets: response.changesSecrets, expired };
}

/** Replaces all settings of a subscription, if it still has its etag. */
export async function update(
  { subscriptions }: WeirDeliveryClient,
  subscription: Subscription,
  maxDroppedDeliveries: number | undefined,
): Promise<Outcome> {
  const request = { subscription, updateMask: { paths: maskFor(subscription) }, maxDroppedDeliveries };
  return toOutcome(await withinLimit(() => subscriptions.updateSubscription(request, ENDPOINT_CALL)));
}

/** Deletes a subscription, if it still has its etag. */
export function remove(
  { subscriptions }: WeirDeliveryClient,
  { name, etag }: Subscription,
  options: { readonly validateOnly?: boolean; readonly maxDroppedDeliveries?: number | undefined },
): Promise<DeleteSubscriptionResponse> {
  return withinLimit(() => subscriptions.deleteSubscription({ name, etag, ...options }));
}

function toOutcome({
  subscription,
  warnings,
}: Pick<UpdateSubscriptionResponse, "subscription" | "warnings">): Outcome {
  return { after: subscription!, warnings };
}

function withinLimit<T>(call: () => Promise<T>): Promise<T> {
  return withRetries((error) => hasCode(error, Code.ResourceExhausted), call);
}
