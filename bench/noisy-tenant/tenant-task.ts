import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { constants, setPriority } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { type MessageInitShape } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";

import { RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";
import { type SubscriptionSchema, WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";

import { weirErrorOf } from "../../sdk/rpc/error.ts";
import { createClients } from "../../test/support/server/clients.ts";
import { reply, taskOptions } from "../support/child-task.ts";
import { startClosing, startRedirecting } from "./endpoints.ts";
import { scanningFilter, type TenantOptions } from "./scenario.ts";

// The noisy tenant, in a process of its own. It creates its subscriptions and replies. Then it misuses them until its
// parent sends a message, and replies with how often each of its actions had each outcome.

const { baseUrl, token, since } = await taskOptions<TenantOptions>();
const { subscriptions, deliveries } = createClients(baseUrl, token);
const outcomes: Record<string, Record<string, number>> = {};
const stopped = new AbortController();

function count(action: string, outcome: string): void {
  const counts = (outcomes[action] ??= {});
  counts[outcome] = (counts[outcome] ?? 0) + 1;
}

/** Repeats an action, whatever the answer. The rates add up to the tenant's 50 requests a second. */
async function repeat(action: string, everyMs: number, act: () => Promise<unknown>): Promise<void> {
  while (!stopped.signal.aborted) {
    const pause = sleep(everyMs);
    const outcome = await act().then(
      () => "OK",
      (error: unknown) => weirErrorOf(error)?.reason ?? String(error),
    );
    count(action, outcome);
    await pause;
  }
}

function subscribe(
  id: string,
  subject: string,
  destination: MessageInitShape<typeof SubscriptionSchema>["destination"] & object,
) {
  const retry = { delays: Array.from({ length: 20 }, () => ({})) };
  const subscription = { filter: scanningFilter(subject), retry, destination };
  return subscriptions.createSubscription({ subscriptionId: id, subscription });
}

function recover(id: string, mode: RecoveryMode): Promise<unknown> {
  const subscription = `subscriptions/${id}`;
  return deliveries.recoverDeliveries({ subscription, mode, since: timestampFromMs(since), dryRun: false });
}

function preview(text: string): Promise<unknown> {
  return subscriptions.previewWebhook({ webhook: { format: WebhookFormat.TEMPLATE, template: `"${text}"` } });
}

/** Text that PostgreSQL cannot compress. */
const noise = (): string => randomBytes(3_072).toString("base64");

async function pullAndNack(): Promise<void> {
  const subscription = "subscriptions/pull";
  const pulled = await deliveries.pullDeliveries({ subscription, maxCount: 500 });
  const ackIds = pulled.deliveries.map(({ ackId }) => ackId);
  if (ackIds.length > 0) await deliveries.nackDeliveries({ subscription, ackIds, error: noise() });
}

/** Each call does the next step, so a step that is rejected is tried again. */
let step = 0;
async function backfill(): Promise<void> {
  if (step === 0) await subscribe("backfill", "stock", PULL);
  else if (step === 1) await recover("backfill", RecoveryMode.MISSING);
  else await subscriptions.deleteSubscription({ name: "subscriptions/backfill" });
  step = (step + 1) % 3;
}

const PULL = { case: "pull", value: {} } as const;
using redirecting = await startRedirecting(() => count("redirecting endpoint", "requests"));
using closing = await startClosing(() => count("closing endpoint", "requests"));
await subscribe("redirecting", "large", { case: "webhook", value: redirecting.webhook });
await subscribe("closing", "large", { case: "webhook", value: closing.webhook });
await subscribe("pull", "stock", PULL);
await recover("pull", RecoveryMode.MISSING);
// A real tenant has a machine of its own, so this process should not compete with Weir for this one.
setPriority(constants.priority.PRIORITY_BELOW_NORMAL);
process.once("disconnect", () => process.exit());
reply({});

const running = Promise.all([
  repeat("preview 16,000 placeholders", 200, () => preview("${x}".repeat(16_000))),
  repeat("preview 100 placeholders", 200, () => preview("${datacontenttypo}".repeat(100))),
  repeat("pull and nack", 200, pullAndNack),
  repeat("recover", 1_000, () => recover("pull", RecoveryMode.ALL)),
  repeat("create, backfill or delete", 1_000, backfill),
  repeat("invalid change", 1_000, () =>
    subscriptions.updateSubscription({ subscription: { name: "subscriptions/pull", description: noise() } }),
  ),
]);
await once(process, "message");
stopped.abort();
await running;
reply(outcomes);
