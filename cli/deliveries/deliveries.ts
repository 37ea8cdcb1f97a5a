import { Option } from "commander";

import { DeliveryState, RecoveryMode } from "../../sdk/deliveries.ts";
import { timestamp } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { defineGroup, limitOption, readPages } from "../command/subcommand.ts";
import { type Timestamp } from "../command/time.ts";
import { UsageError } from "../command/usage-error.ts";
import { describeWait } from "../subscriptions/format.ts";
import { describeDeliveries, describeDelivery, describeRecoveries, describeRecovery } from "./format.ts";
import { choicesOf, valueOf } from "../command/layout.ts";
import { definePull } from "./pull.ts";
import {
  addTenantOption,
  type Context,
  EXPOSE_SCOPES,
  handle,
  READ_SCOPE,
  subscriptionName,
  WRITE_SCOPE,
} from "./subcommand.ts";

interface ListOptions {
  readonly limit: number;
  readonly state?: string;
  readonly event?: string;
  readonly webhookId?: string;
  readonly since?: Timestamp;
  readonly until?: Timestamp;
}

interface RecoverOptions {
  readonly since?: Timestamp;
  readonly failedSince?: Timestamp;
  readonly until?: Timestamp;
  readonly mode: string;
  readonly yes?: true;
}

const ACTIONS = [
  ["get", "getDelivery", READ_SCOPE, "Show a delivery with its attempts"],
  [
    "retry",
    "retryDelivery",
    WRITE_SCOPE,
    "Send a delivery again, with the same webhook-id. It waits if the subscription is paused or its circuit is open",
  ],
  ["cancel", "cancelDelivery", WRITE_SCOPE, "Cancel an unfinished delivery"],
] as const;

const SUBSCRIPTION_HELP = "the subscription's id (default: all subscriptions)";
/** A plan counts for as long as the server allows. */
const PLAN_TIMEOUT_MS = 60_000;

/** Defines `weir deliveries` and its subcommands. */
export function define(command: WeirCommand): void {
  const add = defineGroup(
    command,
    "Show, repair and pull deliveries. A delivery is one event on its way to one subscription. See docs/deliveries.md.",
  );

  handle(
    addTenantOption(add("list", "List deliveries, newest first (the default)"), true)
      .argument("[subscription]", SUBSCRIPTION_HELP)
      .addOption(
        new Option("--state <state>", "only deliveries in this state").choices(choicesOf(DeliveryState)),
      )
      .option("--event <name>", "only deliveries of this event (events/{source}:{id})")
      .option("--webhook-id <id>", "only the delivery whose requests have this webhook-id header")
      .option(
        "--since <time>",
        "only deliveries created since then, such as now-1h or an RFC 3339 time",
        timestamp,
      )
      .option("--until <time>", "only deliveries created before then", timestamp)
      .addOption(limitOption()),
    READ_SCOPE,
    list,
  );
  for (const [name, method, scopes, description] of ACTIONS) {
    handle(
      add(name, description).argument("<delivery>", "its name (subscriptions/{id}/deliveries/{id})"),
      scopes,
      async ({ client, options, print }, deliveryName: string) => {
        const { delivery } = await client.deliveries[method]({ name: deliveryName });
        await print([delivery!], describeDelivery(delivery!));
        if (name === "retry" && !options.json) await reportWait(client, delivery!.name);
      },
    );
  }
  handle(
    addTenantOption(
      add(
        "recover",
        "Retry the failed deliveries of a time range, create the missing ones, or send everything again. Only plans, unless --yes is given",
      ),
    )
      .argument("<subscription>", "the subscription's id")
      .addOption(
        new Option(
          "--failed-since <time>",
          "retry what failed since then, such as now-1d or an RFC 3339 time",
        )
          .argParser(timestamp)
          .conflicts("since"),
      )
      .option("--since <time>", "select by event time instead, from then on", timestamp)
      .option("--until <time>", "the end of the range (default: no limit)", timestamp)
      .addOption(
        new Option(
          "--mode <mode>",
          "failed: retry them. missing: backfill matching events that have no delivery. all: both, and resend delivered ones",
        )
          .choices(choicesOf(RecoveryMode))
          .default("failed"),
      )
      .option("--yes", "start the recovery"),
    EXPOSE_SCOPES,
    recover,
  );
  definePull(command);
  handle(
    addTenantOption(add("recoveries", "List recoveries with their progress, newest first"), true)
      .argument("[subscription]", SUBSCRIPTION_HELP)
      .addOption(limitOption()),
    READ_SCOPE,
    recoveries,
  );
  handle(
    add("cancel-recovery", "Stop a recovery. Deliveries that it has queued stay queued").argument(
      "<recovery>",
      "its name (subscriptions/{id}/recoveries/{id})",
    ),
    WRITE_SCOPE,
    async ({ client, print }, name: string) => {
      const { recovery } = await client.deliveries.cancelRecovery({ name });
      await print([recovery!], describeRecovery(recovery!));
    },
  );
}

async function reportWait(client: Context["client"], deliveryName: string): Promise<void> {
  const name = deliveryName.slice(0, deliveryName.lastIndexOf("/deliveries/"));
  // The retry has succeeded, even if this lookup fails.
  const response = await client.subscriptions.getSubscription({ name }).catch(() => undefined);
  if (response !== undefined) process.stderr.write(describeWait(response.subscription!));
}

async function list({ client, options, print }: Context<ListOptions>, subscription = "-"): Promise<void> {
  const query = {
    parent: subscriptionName(subscription, options),
    state: valueOf(DeliveryState, options.state),
    event: options.event ?? "",
    webhookId: options.webhookId ?? "",
    ...(options.since && { since: options.since }),
    ...(options.until && { until: options.until }),
  };
  const { items, hasMore } = await readPages(options.limit, async (page) => {
    const { deliveries, nextPageToken } = await client.deliveries.listDeliveries({ ...query, ...page });
    return [deliveries, nextPageToken];
  });
  const isFiltered = [options.state, options.event, options.webhookId, options.since, options.until].some(
    Boolean,
  );
  await print(items, isFiltered && items.length === 0 ? "No deliveries match.\n" : describeDeliveries(items));
  if (hasMore) process.stderr.write("There are more deliveries. Raise --limit to see them.\n");
}

async function recoveries(
  { client, options, print }: Context<ListOptions>,
  subscription = "-",
): Promise<void> {
  const { items, hasMore } = await readPages(options.limit, async (page) => {
    const response = await client.deliveries.listRecoveries({
      parent: subscriptionName(subscription, options),
      ...page,
    });
    return [response.recoveries, response.nextPageToken];
  });
  await print(items, describeRecoveries(items));
  if (hasMore) process.stderr.write("There are more recoveries. Raise --limit to see them.\n");
}

async function recover(
  { client, options, print }: Context<RecoverOptions>,
  subscription: string,
): Promise<void> {
  const { since, failedSince, until, mode, yes = false } = options;
  if (since === undefined && failedSince === undefined)
    throw new UsageError(
      "Give the start of the range: --failed-since TIME, or --since TIME for event times.",
    );
  const response = await client.deliveries.startRecovery(
    {
      subscription: subscriptionName(subscription, options),
      ...(since && { since }),
      ...(failedSince && { failedSince }),
      ...(until && { until }),
      mode: valueOf(RecoveryMode, mode),
      dryRun: !yes,
    },
    { timeoutMs: PLAN_TIMEOUT_MS },
  );
  await print([response], describeRecovery(response.recovery!));
  if (response.truncated) process.stderr.write("Counting timed out, so the real numbers are higher.\n");
  process.stderr.write(
    yes
      ? `To follow its progress, run: weir deliveries recoveries ${options.tenant === undefined ? subscription : response.recovery!.subscription}\n`
      : "This is a plan, and nothing was changed. Add --yes to start the recovery.\n",
  );
}
