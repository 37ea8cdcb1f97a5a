import { type Delivery } from "../../sdk/deliveries.ts";
import { weirErrorOf } from "../../sdk/index.ts";
import { canAsk, confirm } from "../command/confirm.ts";
import { type PlanOptions, readPages } from "../command/subcommand.ts";
import { UsageError } from "../command/usage-error.ts";
import { plural } from "../output/progress.ts";
import { describeDeliveries } from "./format.ts";
import { howTo } from "./recover.ts";
import { type Context } from "./subcommand.ts";

/** Each takes a call of its own. */
const MAX_DISMISSED = 5_000;
const MAX_SHOWN = 20;

/** Cancels the deliveries that are overdue now, one by one, and leaves those that wait for their deadline. Returns the exit code. */
export async function dismissOverdue(
  { client, options, print }: Context<PlanOptions>,
  parent: string,
): Promise<number> {
  const { subscription } = await client.subscriptions.getSubscription({ name: parent });
  if (subscription!.expect === undefined)
    throw new UsageError(`--overdue needs a subscription with --expect, and ${parent} has none.`);
  const { items, hasMore } = await readPages(MAX_DISMISSED, async (page) => {
    const { deliveries, nextPageToken } = await client.deliveries.listDeliveries({
      ...page,
      parent,
      overdue: true,
    });
    return [deliveries, nextPageToken];
  });
  const count = (deliveries: readonly Delivery[]): string =>
    plural(deliveries.length, "overdue delivery", "overdue deliveries");

  if (items.length > 0 && (options.dryRun || !options.yes)) {
    const newest = items.length > MAX_SHOWN ? ` These are the newest ${MAX_SHOWN}.` : "";
    await print(
      items,
      `To dismiss: ${count(items)}.${newest}\n${describeDeliveries(items.slice(0, MAX_SHOWN))}`,
    );
    if (options.dryRun || options.json || !canAsk()) {
      process.stderr.write(`This is a plan, and nothing was changed.\n${howTo("dismiss them", options)}\n`);
      return 0;
    }
    if (!(await confirm("dismiss"))) return 1;
  }

  const dismissed: Delivery[] = [];
  for (const { name } of items)
    try {
      dismissed.push((await client.deliveries.cancelDelivery({ name })).delivery!);
    } catch (error) {
      // Its follow-up has come meanwhile.
      if (weirErrorOf(error)?.reason !== "DELIVERY_FINISHED") throw error;
    }
  await print(dismissed, `Dismissed ${count(dismissed)}.\n`);
  if (hasMore) process.stderr.write("More are overdue. Run the command again.\n");
  return 0;
}
