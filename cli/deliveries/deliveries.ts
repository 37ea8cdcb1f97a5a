import { Option } from "commander";

import { DeliveryState, RecoveryMode } from "../../sdk/deliveries.ts";
import { timestamp } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { EXIT_CODES, limitOption, readPages } from "../command/subcommand.ts";
import { type Timestamp } from "../command/time.ts";
import { describeWait } from "../subscriptions/format.ts";
import { describeDeliveries, describeDelivery, describeRecoveries, describeRecovery } from "./format.ts";
import { choicesOf, valueOf } from "../command/layout.ts";
import {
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
}

interface RecoverOptions {
  readonly since: Timestamp;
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
  command
    .description("Show and repair deliveries. A delivery is one event on its way to one subscription.")
    .defaultSubcommand("list")
    .helpCommand(false)
    .exitCodes(EXIT_CODES);
  const add = (name: string, description: string): WeirCommand =>
    command.command(name).description(description);

  handle(
    add("list", "List deliveries, newest first (the default)")
      .argument("[subscription]", SUBSCRIPTION_HELP)
      .addOption(
        new Option("--state <state>", "only deliveries in this state").choices(choicesOf(DeliveryState)),
      )
      .option("--event <name>", "only deliveries of this event (events/{source}:{id})")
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
    add(
      "recover",
      "Retry the failed deliveries of a time range, or create the missing ones. Only plans, unless --yes is given",
    )
      .argument("<subscription>", "the subscription's id")
      .requiredOption(
        "--since <time>",
        "the earliest event time, such as now-1d or an RFC 3339 time",
        timestamp,
      )
      .option("--until <time>", "the event time to stop before (default: no limit)", timestamp)
      .addOption(
        new Option("--mode <mode>", "retry failed deliveries, or backfill matching events that have none")
          .choices(choicesOf(RecoveryMode))
          .default("failed"),
      )
      .option("--yes", "start the recovery"),
    EXPOSE_SCOPES,
    recover,
  );
  handle(
    add("recoveries", "List recoveries with their progress, newest first")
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
    parent: subscriptionName(subscription),
    state: valueOf(DeliveryState, options.state),
    event: options.event ?? "",
  };
  const { items, hasMore } = await readPages(options.limit, async (page) => {
    const { deliveries, nextPageToken } = await client.deliveries.listDeliveries({ ...query, ...page });
    return [deliveries, nextPageToken];
  });
  await print(items, describeDeliveries(items));
  if (hasMore) process.stderr.write("There are more deliveries. Raise --limit to see them.\n");
}

async function recoveries(
  { client, options, print }: Context<ListOptions>,
  subscription = "-",
): Promise<void> {
  const { items, hasMore } = await readPages(options.limit, async (page) => {
    const response = await client.deliveries.listRecoveries({
      parent: subscriptionName(subscription),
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
  const { since, until, mode, yes = false } = options;
  const response = await client.deliveries.startRecovery(
    {
      subscription: subscriptionName(subscription),
      since,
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
      ? `To follow its progress, run: weir deliveries recoveries ${subscription}\n`
      : "This is a plan, and nothing was changed. Add --yes to start the recovery.\n",
  );
}
