import { Option } from "commander";

import { DeliveryState, RecoveryMode } from "../../sdk/deliveries.ts";
import { STOPPING_SENDS } from "../../lib/frontend/deliveries/backlog.ts";
import { type WeirCommand } from "../command/command.ts";
import { defineGroup, limitOption, readPages } from "../command/subcommand.ts";
import { defineCancel } from "./cancel.ts";
import { describeDeliveries, describeDelivery, describeRecoveries, describeRecovery } from "./format.ts";
import { choicesOf, valueOf } from "../command/layout.ts";
import { definePull } from "./pull.ts";
import { defineRecover, printWarnings } from "./recover.ts";
import {
  addCreationOptions,
  addSelectionOptions,
  type CreationOptions,
  selectionOf,
  type SelectionOptions,
} from "./selection.ts";
import {
  addTenantOption,
  type Context,
  handle,
  READ_SCOPE,
  subscriptionName,
  WRITE_SCOPE,
} from "./subcommand.ts";
import { defineSummary } from "./summary.ts";
import { defineVerify } from "./verify/verify.ts";

interface ListOptions extends SelectionOptions, CreationOptions {
  readonly limit: number;
  readonly state?: string;
  readonly overdue?: true;
  readonly event?: string;
  readonly webhookId?: string;
}

const ACTIONS = [
  ["get", "getDelivery", READ_SCOPE, "Show a delivery with its attempts"],
  [
    "retry",
    "retryDelivery",
    WRITE_SCOPE,
    "Send a delivery again, with the same webhook-id, or send a scheduled delivery now. The delivery waits if the subscription is paused or its circuit breaker is open",
  ],
] as const;

const SUBSCRIPTION_HELP = "the subscription's id (default: all subscriptions)";

/** Defines `weir deliveries` and its subcommands. */
export function define(command: WeirCommand): void {
  const add = defineGroup(
    command,
    "Show, repair and pull deliveries. A delivery is one event on its way to one subscription. See docs/guides/deliveries.md.",
  );

  const listCommand = addSelectionOptions(
    addTenantOption(add("list", "List deliveries, newest first (the default)"), true),
  )
    .argument("[subscription]", SUBSCRIPTION_HELP)
    .addOption(
      new Option("--state <state>", "only deliveries in this state").choices(choicesOf(DeliveryState)),
    )
    .option("--overdue", "only deliveries whose expected follow-up has not come by their deadline")
    .option("--event <name>", "only deliveries of this event (events/{source}:{id})")
    .option("--webhook-id <id>", "only the delivery whose requests have this webhook-id header");
  handle(addCreationOptions(listCommand).addOption(limitOption()), READ_SCOPE, list);
  defineSummary(command);
  for (const [name, method, scopes, description] of ACTIONS) {
    handle(
      add(name, description).argument(
        "<delivery>",
        "the delivery's name (subscriptions/{id}/deliveries/{id})",
      ),
      scopes,
      async ({ client, print }, deliveryName: string) => {
        const response = await client.deliveries[method]({ name: deliveryName });
        await print([response.delivery!], describeDelivery(response.delivery!));
        if ("warnings" in response)
          for (const warning of response.warnings) process.stderr.write(`Warning: ${warning}\n`);
      },
    );
  }
  defineCancel(command);
  defineRecover(command);
  definePull(command);
  defineVerify(command);
  handle(
    addTenantOption(
      add("recoveries", "List recoveries and cancellations with their progress, newest first"),
      true,
    )
      .argument("[subscription]", SUBSCRIPTION_HELP)
      .addOption(limitOption()),
    READ_SCOPE,
    recoveries,
  );
  handle(
    add(
      "cancel-recovery",
      "Stop a recovery or a cancellation. Deliveries that it has already queued or cancelled stay queued or cancelled. Stopping a catch-up leaves a gap",
    )
      .argument("<recovery>", "the recovery's name (subscriptions/{id}/recoveries/{id})")
      .acceptYes(),
    WRITE_SCOPE,
    async ({ client, print }, name: string) => {
      const { recovery } = await client.deliveries.cancelRecovery({ name });
      await print([recovery!], describeRecovery(recovery!));
      printWarnings({ recovery });
      if (recovery!.mode === RecoveryMode.CANCEL) process.stderr.write(`${STOPPING_SENDS}\n`);
    },
  );
}

async function list({ client, options, print }: Context<ListOptions>, subscription = "-"): Promise<void> {
  const query = {
    parent: subscriptionName(subscription, options),
    state: valueOf(DeliveryState, options.state),
    overdue: options.overdue ?? false,
    event: options.event ?? "",
    webhookId: options.webhookId ?? "",
    selection: selectionOf(options),
    since: options.createdSince,
    until: options.createdUntil,
  };
  const { items, hasMore } = await readPages(options.limit, async (page) => {
    const { deliveries, nextPageToken } = await client.deliveries.listDeliveries({ ...query, ...page });
    return [deliveries, nextPageToken];
  });
  const isFiltered = [
    options.state,
    options.overdue,
    options.event,
    options.webhookId,
    query.since,
    query.until,
    query.selection,
  ].some(Boolean);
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
