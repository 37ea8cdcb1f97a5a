import { randomBytes } from "node:crypto";
import { hostname } from "node:os";
import { durationFromMs } from "@bufbuild/protobuf/wkt";

import { HOUR_MS } from "../../lib/core/time-units.ts";
import { type Subscription, SubscriptionState, type WeirDeliveryClient } from "../../sdk/deliveries.ts";
import { weirErrorOf } from "../../sdk/index.ts";
import { Code, hasCode } from "../command/failure.ts";
import { type Timestamp, toDate } from "../command/time.ts";
import { listSubscriptions } from "./list.ts";

/** The pull subscription of one `weir listen`. Disposing of it deletes it. */
export interface TemporarySubscription extends AsyncDisposable {
  readonly name: string;
}

const NAME = /^(tenants\/[^/]+\/)?subscriptions\/listen-[\da-f]{12}$/;
const DESCRIPTION = "Temporary subscription of weir listen on ";
/** Long enough for a development server to restart. */
const RETRY_DELAYS_MS = [1_000, 5_000, 30_000];
const ABANDONED_AFTER_MS = HOUR_MS;

/** Creates the subscription, and deletes those that killed listeners have left behind. */
export async function createTemporarySubscription(
  client: WeirDeliveryClient,
  parent: string,
  filter: string,
): Promise<TemporarySubscription> {
  const { subscription } = await client.subscriptions.createSubscription({
    parent,
    subscriptionId: `listen-${randomBytes(6).toString("hex")}`,
    subscription: {
      filter,
      description: DESCRIPTION + hostname(),
      retry: { delays: RETRY_DELAYS_MS.map(durationFromMs) },
      destination: { case: "pull", value: {} },
    },
  });
  const { name, createTime } = subscription!;
  // Cleaning up after others is a courtesy, and the next listener tries again.
  const { items: all } = await listSubscriptions(client, { parent, query: DESCRIPTION }).catch(() => ({
    items: [],
  }));
  for (const abandoned of all.filter((each) => isAbandoned(each, createTime!))) {
    if (await remove(client, abandoned.name))
      process.stderr.write(`Deleted ${abandoned.name}, which an earlier weir listen left behind.\n`);
  }
  return { name, [Symbol.asyncDispose]: async () => void (await remove(client, name)) };
}

/** Whether `weir listen` created a subscription. */
export function isTemporary({ name, description }: Subscription): boolean {
  return NAME.test(name) && description.startsWith(DESCRIPTION);
}

/**
 * Whether a subscription belongs to a listener that is gone: a delivery has waited for an hour, and none has succeeded
 * in that time. One without a backlog cannot be told from an idle listener's, but it holds nothing either.
 *
 * @param now by the server's clock.
 */
export function isAbandoned(subscription: Subscription, now: Timestamp): boolean {
  const { state, health } = subscription;
  const isOld = (time: Timestamp): boolean =>
    toDate(now).getTime() - toDate(time).getTime() > ABANDONED_AFTER_MS;
  return (
    isTemporary(subscription) &&
    state === SubscriptionState.ACTIVE &&
    health?.oldestPendingTime !== undefined &&
    isOld(health.oldestPendingTime) &&
    (health.lastSuccessTime === undefined || isOld(health.lastSuccessTime))
  );
}

/** Resolves with whether it deleted the subscription. A failure is reported, not thrown. */
async function remove(client: WeirDeliveryClient, name: string): Promise<boolean> {
  try {
    await client.subscriptions.deleteSubscription({ name });
    return true;
  } catch (error) {
    if (!hasCode(weirErrorOf(error), Code.NotFound))
      process.stderr.write(`Could not delete ${name}. Run: weir subscriptions delete ${name} --yes\n`);
    return false;
  }
}
