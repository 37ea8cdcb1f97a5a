import { Option } from "commander";

import { errorOfGroup, PARTIAL_SUMMARY } from "../../lib/frontend/deliveries/summary.ts";
import { type DeliveryGroup, DeliveryGrouping } from "../../sdk/deliveries.ts";
import { type WeirCommand } from "../command/command.ts";
import { choicesOf, excerpt, table, time, valueOf } from "../command/layout.ts";
import { formatCount } from "../output/progress.ts";
import {
  addCreationOptions,
  addSelectionOptions,
  type CreationOptions,
  selectionOf,
  type SelectionOptions,
} from "./selection.ts";
import { addTenantOption, type Context, handle, READ_SCOPE, subscriptionName } from "./subcommand.ts";

interface Options extends SelectionOptions, CreationOptions {
  readonly by: "error" | "consumer" | "version";
}

const SELECT = {
  error: "--error KEY",
  consumer: "--consumer NAME --mode all",
  version: "--consumer-version VERSION --mode all",
};

/** Defines `weir deliveries summary`. */
export function defineSummary(group: WeirCommand): void {
  const command = addTenantOption(group.command("summary"))
    .description(
      "Count the retrying and failed deliveries by their latest error, or count all deliveries by the pull consumer that made their latest attempt",
    )
    .argument("<subscription>", "the subscription's id")
    .addOption(
      new Option("--by <what>", "what to group the deliveries by")
        .choices(choicesOf(DeliveryGrouping))
        .default("error"),
    );
  handle(
    addSelectionOptions(addCreationOptions(command)),
    `${READ_SCOPE}, and events.read for the errors of pull clients`,
    summarize,
  );
}

async function summarize({ client, options, print }: Context<Options>, id: string): Promise<void> {
  const { by, createdSince, createdUntil } = options;
  const subscription = subscriptionName(id, options);
  const { groups, partial, otherCount } = await client.deliveries.summarizeDeliveries({
    subscription,
    by: valueOf(DeliveryGrouping, by),
    selection: selectionOf(options),
    since: createdSince,
    until: createdUntil,
  });
  await print(groups, by === "error" ? describeErrors(groups) : describeConsumers(groups, by));
  const notes = [
    otherCount > 0 && `Deliveries in smaller groups: ${formatCount(otherCount)}.`,
    partial && `${PARTIAL_SUMMARY} To count older ones, add --created-until.`,
    !options.json &&
      groups.some(({ key }) => key !== "") &&
      `To plan sending a group again, run: weir deliveries recover ${subscription} ${SELECT[by]}`,
  ];
  for (const note of notes) if (note) process.stderr.write(`${note}\n`);
}

function describeErrors(groups: readonly DeliveryGroup[]): string {
  const rows = groups.map((group) => [
    group.key,
    ...[group.count, group.retrying, group.failed].map((count) => formatCount(count)),
    time(group.firstTime),
    time(group.lastTime),
    group.sample?.name ?? "",
    excerpt(`${errorOfGroup(group)} ${group.sample?.lastAttempt?.responsePreview ?? ""}`),
  ]);
  const titles = ["KEY ", "COUNT", "RETRYING", "FAILED", "FIRST ", "LAST ", "SAMPLE ", "SAMPLE'S ERROR "];
  return table(
    titles,
    rows,
    "No retrying or failed delivery matches. To count the delivered ones too, use --by consumer or --by version.",
  );
}

function describeConsumers(groups: readonly DeliveryGroup[], by: "consumer" | "version"): string {
  // A column of zeros would mislead with a server or an SDK that does not report skips.
  const showsSkipped = groups.some(({ skipped }) => skipped > 0);
  const rows = groups.map(
    ({ key, count, delivered, skipped, retrying, failed, firstTime, lastTime, sample }) => [
      key || "(none)",
      ...[count, delivered, ...(showsSkipped ? [skipped] : []), retrying, failed].map((each) =>
        formatCount(each),
      ),
      time(firstTime),
      time(lastTime),
      sample?.lastAttempt?.principal ?? "",
    ],
  );
  const titles = [
    `${by.toUpperCase()} `,
    "COUNT",
    "DELIVERED",
    ...(showsSkipped ? ["OF WHICH SKIPPED"] : []),
    "RETRYING",
    "FAILED",
    "FIRST ",
    "LAST ",
    "LATEST PRINCIPAL ",
  ];
  return table(titles, rows, "No delivery with an attempt matches.");
}
